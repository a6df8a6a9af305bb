module chat

go 1.19

require github.com/aspen-cluster/aspen v0.0.0

replace github.com/aspen-cluster/aspen => ../../../sdk/go
