module zmesh-examples

go 1.19

require zmesh v0.0.0

require (
	golang.org/x/crypto v0.4.0 // indirect
	golang.org/x/sys v0.3.0 // indirect
)

replace zmesh => ../../packaging/go
