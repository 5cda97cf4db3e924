//go:build tools

package robustness

// The tests in go.etcd.io/etcd/tests/v3/common import this. `go mod tidy` ignores the tests of other modules.
import _ "go.etcd.io/etcd/tests/v3/framework"
