module compatibility

go 1.27.0
