package broken

var _ = misspelt
