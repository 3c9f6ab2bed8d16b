module zmesh-examples

go 1.27

require zmesh v0.0.0

require (
	golang.org/x/crypto v0.62.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
)

replace zmesh => ../../packaging/go
