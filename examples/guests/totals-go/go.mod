module totals

go 1.24

require github.com/aspen-cluster/aspen/guest v0.0.0

replace github.com/aspen-cluster/aspen/guest => ../../../sdk/go/guest
