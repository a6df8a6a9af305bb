package aspen

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

type picky struct{ counter }

func (*picky) Process(event InputEvent) ([]any, error) {
	if event.Sequence == 0 {
		return nil, fmt.Errorf("%w: no order", ErrDropEvent)
	}
	return nil, errors.New("a bug")
}

func TestOnlyANamedErrorDropsAnEvent(t *testing.T) {
	ctx := within(t)
	host, err := Start(ctx, StartOptions{ConfigDir: t.TempDir(), Storage: t.TempDir()})
	must(t, err)
	defer host.Close()
	_, err = host.HostDaemons(map[string]func() Daemon{"picky": func() Daemon { return &picky{} }})
	must(t, err)
	daemons, err := host.Daemons()
	must(t, err)
	must(t, daemons.Run(ctx, "picky", "native:picky", DaemonSettings{Inputs: []string{"in"}}))
	input, err := host.Log("in")
	must(t, err)
	for _, reason := range []string{"", "event 1 of in: a bug"} {
		_, err = input.Append(ctx, "x")
		must(t, err)
		soon(t, func() bool {
			status, _ := daemons.Show(ctx, "picky")
			return status.Dropped == 1 && status.Reason == reason
		})
	}
}

func TestAStateWithAHiddenFieldIsRejected(t *testing.T) {
	must(t, checkFields(reflect.ValueOf(map[int]any{1: &struct{ At time.Time }{}, 2: nil})))
	err := checkFields(reflect.ValueOf([]any{struct{ total int }{}}))
	if err == nil || !strings.Contains(err.Error(), "total") {
		t.Fatal(err)
	}
}
