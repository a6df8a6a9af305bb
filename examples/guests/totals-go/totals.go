// A daemon in Go that sums up the orders of each user.
//
//	GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -o totals.wasm
//	aspen daemon run totals.wasm --input orders --output totals
package main

import (
	"encoding/json"
	"fmt"

	"github.com/aspen-cluster/aspen/guest"
)

type totals map[string]int

func (t totals) Process(event guest.Event) ([][]byte, error) {
	var order struct {
		User  string
		Cents int
	}
	if err := json.Unmarshal(event.Data, &order); err != nil {
		return nil, fmt.Errorf("%w: %v", guest.ErrDropEvent, err)
	}
	if _, isKnown := t[order.User]; !isKnown {
		fmt.Println("new user", order.User)
	}
	t[order.User] += order.Cents
	return [][]byte{fmt.Appendf(nil, "%s %d", order.User, t[order.User])}, nil
}

func (t totals) Snapshot() ([]byte, error) { return json.Marshal(t) }

func (t totals) Restore(state []byte) error {
	clear(t)
	return json.Unmarshal(state, &t)
}

func init() { guest.Register(totals{}) }

func main() {}
