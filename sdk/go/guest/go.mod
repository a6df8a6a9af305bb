module github.com/aspen-cluster/aspen/guest

go 1.24
