module github.com/aspen-cluster/aspen

go 1.19
