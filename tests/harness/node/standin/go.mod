module standin

go 1.27.0

require github.com/BurntSushi/toml v1.6.0
