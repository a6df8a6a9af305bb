package aspen

import (
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"time"
)

// InputEvent is an event of a log that a daemon reads.
type InputEvent struct {
	// Input says which of the daemon's logs, from 0 in the order of its settings.
	Input uint64
	// Sequence is its number in this log.
	Sequence uint64
	Data     Data
	// Time is when it was appended.
	Time    time.Time
	Subject string
	Headers map[string]string
	Key     string
}

func inputEventOf(item any) InputEvent {
	all := fieldsOf(item)
	return InputEvent{all.number(), all.number(), all.data(), all.time(), all.text(), all.headers(), all.text()}
}

// Daemon is a program with a state, which reads events of logs.
//
// If its node fails, another one makes a new daemon, gives it the last snapshot, and repeats the events after
// it. So what it does must depend only on its state and on the event.
type Daemon interface {
	// Process handles an event, and returns outputs: text, bytes or JSON values. An error, a panic or a call of
	// more than 30 seconds is a crash: the daemon gets the event again. Only ErrDropEvent continues.
	Process(event InputEvent) ([]any, error)
	// Snapshot returns the whole state, which is kept as JSON. All its fields must be exported.
	Snapshot() (any, error)
	// Restore replaces the state by one that Snapshot returned, perhaps in an older version of the program.
	Restore(state Data) error
}

// ErrDropEvent makes Process drop an invalid event, also if another error wraps it. Health counts the event.
// Changes to the state stay.
var ErrDropEvent = errors.New("invalid event")

// checkFields fails if JSON would silently leave out a field of a state.
func checkFields(value reflect.Value) (err error) {
	if value.CanAddr() && encodesItself(value.Addr()) || encodesItself(value) {
		return nil
	}
	switch value.Kind() {
	case reflect.Pointer, reflect.Interface:
		return checkFields(value.Elem())
	case reflect.Slice, reflect.Array:
		for i := 0; i < value.Len() && err == nil; i++ {
			err = checkFields(value.Index(i))
		}
	case reflect.Map:
		for entries := value.MapRange(); err == nil && entries.Next(); {
			err = checkFields(entries.Value())
		}
	case reflect.Struct:
		for i := 0; i < value.NumField() && err == nil; i++ {
			field := value.Type().Field(i)
			if field.Tag.Get("json") == "-" {
				continue
			}
			if !field.IsExported() && !field.Anonymous {
				return fmt.Errorf(`the state would lose %v.%s. Export it, or tag it json:"-"`, value.Type(), field.Name)
			}
			err = checkFields(value.Field(i))
		}
	}
	return err
}

var (
	jsonMarshaler = reflect.TypeOf((*json.Marshaler)(nil)).Elem()
	textMarshaler = reflect.TypeOf((*encoding.TextMarshaler)(nil)).Elem()
)

func encodesItself(value reflect.Value) bool {
	return value.IsValid() && (value.Type().Implements(jsonMarshaler) || value.Type().Implements(textMarshaler))
}

// hosting returns the function by which the engine uses daemons of a kind.
func hosting(kind func() Daemon) handler {
	var mutex sync.Mutex
	daemons := map[uint64]Daemon{}
	find := func(number uint64) Daemon {
		mutex.Lock()
		defer mutex.Unlock()
		if daemons[number] == nil {
			daemons[number] = kind()
		}
		return daemons[number]
	}
	return func(_ context.Context, arguments []any) (any, error) {
		request, _ := arguments[0].([]any)
		if len(request) != 3 {
			return nil, &Error{Kind: ErrInternal, Message: "the engine made no call of this"}
		}
		number := numberOf(request[1])
		switch request[0] {
		case "drop":
			mutex.Lock()
			defer mutex.Unlock()
			delete(daemons, number)
			return nil, nil
		case "process":
			outputs, err := find(number).Process(inputEventOf(request[2]))
			if err != nil {
				return nil, err
			}
			return encodeAll(outputs)
		case "restore":
			return nil, find(number).Restore(dataOf(request[2]))
		case "snapshot":
			state, err := find(number).Snapshot()
			// This comes first, because it rejects cycles.
			text, err := responseOf(state, err)
			if err != nil {
				return nil, err
			}
			return text, checkFields(reflect.ValueOf(state))
		}
		return nil, &Error{Kind: ErrInternal, Message: fmt.Sprint("no operation ", request[0])}
	}
}

// explained has errors of a daemon say what is wrong. Only this program calls it: they need not hide how it works.
func explained(answer handler) handler {
	return func(ctx context.Context, arguments []any) (any, error) {
		value, err := protect(answer, ctx, arguments)
		if err != nil {
			text, _, _ := strings.Cut(err.Error(), "\n")
			code := "exception"
			if errors.Is(err, ErrDropEvent) {
				code = "DROP_EVENT"
			}
			err = &Error{Kind: ErrInternal, Code: code, Message: text}
		}
		return value, err
	}
}

// HostDaemons runs daemons of these kinds in this program. A token needs daemon:KIND. The program of such
// a daemon is "native:KIND".
func (n *Node) HostDaemons(kinds map[string]func() Daemon) (*Service, error) {
	hosted := make([]any, 0, len(kinds))
	for name, kind := range kinds {
		hosted = append(hosted, []any{name, theQueue().share(explained(hosting(kind)))})
	}
	return serviceOf(n.native.now("host_daemons", hosted))
}

// Daemons are the daemons of the mesh. They run on nodes that can run them, and continue elsewhere if their
// node fails.
type Daemons struct{ native *object }

// Daemons returns the daemons of the mesh.
func (n *Node) Daemons() (*Daemons, error) {
	native, err := n.native.now("daemons")
	if err != nil {
		return nil, err
	}
	return &Daemons{native.(*object)}, nil
}

// DaemonSettings say what a daemon reads and writes.
type DaemonSettings struct {
	// Inputs are the logs whose events it gets.
	Inputs []string
	// Output is the log for its outputs, if it has any.
	Output string
	// Requires says what its node must have, as a question for Node.Find.
	Requires string
}

// DaemonStatus is how a daemon is.
type DaemonStatus struct {
	Name    string `json:"name"`
	Program string `json:"program"`
	// Phase is running, starting, stopped, waiting, crash loop or failed.
	Phase string `json:"phase"`
	// Host is the identity of its node.
	Host string `json:"host"`
	// Reason says what was wrong last.
	Reason string `json:"reason"`
	// Read has, for each input, the number of the next event.
	Read []uint64 `json:"read"`
	// Dropped is the number of events that it has dropped with ErrDropEvent.
	Dropped uint64 `json:"dropped"`
}

// Run creates a daemon. Its program is "native:KIND" for a kind that programs host, or the hash of a blob with a
// WebAssembly module.
func (d *Daemons) Run(ctx context.Context, name, program string, settings DaemonSettings) error {
	output, requires := optional(settings.Output), optional(settings.Requires)
	_, err := d.native.do(ctx, "run", name, program, settings.Inputs, output, requires)
	return err
}

// Start starts a daemon that was stopped, where it left off.
func (d *Daemons) Start(ctx context.Context, name string) error {
	_, err := d.native.do(ctx, "start", name)
	return err
}

// Stop stops a daemon. Its state stays.
func (d *Daemons) Stop(ctx context.Context, name string) error {
	_, err := d.native.do(ctx, "stop", name)
	return err
}

// Update has another program continue with the state of a daemon.
func (d *Daemons) Update(ctx context.Context, name, program string) error {
	_, err := d.native.do(ctx, "update", name, program)
	return err
}

// Move moves a daemon to the node with an identity.
func (d *Daemons) Move(ctx context.Context, name, identity string) error {
	_, err := d.native.do(ctx, "move_to", name, identity)
	return err
}

// Remove removes a daemon with its state.
func (d *Daemons) Remove(ctx context.Context, name string) error {
	_, err := d.native.do(ctx, "remove", name)
	return err
}

// Show returns how a daemon is.
func (d *Daemons) Show(ctx context.Context, name string) (DaemonStatus, error) {
	var status DaemonStatus
	shown, err := d.native.do(ctx, "show", name)
	if err != nil {
		return status, err
	}
	return status, decode(shown, &status)
}

// List returns how all daemons are.
func (d *Daemons) List(ctx context.Context) ([]DaemonStatus, error) {
	listed, err := d.native.do(ctx, "list")
	if err != nil {
		return nil, err
	}
	var all []DaemonStatus
	err = decode(listed, &all)
	return all, err
}
