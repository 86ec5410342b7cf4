module compatibility

go 1.26.0
