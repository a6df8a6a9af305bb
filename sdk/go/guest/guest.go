//go:build wasip1

// Package guest makes a WebAssembly module of a daemon, which the nodes run themselves.
//
//	GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -o totals.wasm
//
// The module has no files and no sockets. Its clock and its random numbers are fixed, and its output goes to
// "aspen daemon logs". The layouts of the calls are those of the crate net-daemon.
package guest

import (
	"encoding/binary"
	"errors"
	"unsafe"
)

// Event is an event of an input log.
type Event struct {
	// Input says which of the daemon's logs, from 0.
	Input    uint32
	Sequence uint64
	Data     []byte
}

// Daemon must depend only on its state and on its events: after a failure, another node repeats them.
type Daemon interface {
	// Process returns the outputs of an event. An error or a panic is a crash, and the event comes again.
	Process(event Event) ([][]byte, error)
	// Snapshot returns the whole state.
	Snapshot() ([]byte, error)
	// Restore replaces the state with a result of Snapshot.
	Restore(state []byte) error
}

// ErrDropEvent drops an invalid event, if Process returns or wraps it. Health counts the event.
var ErrDropEvent = errors.New("dropped")

// Register names the module's daemon. Call it in init: main does not run.
func Register(own Daemon) { daemon = own }

const done, failed = 1, 3

var (
	daemon Daemon
	// These keep the memory that the node writes and reads from the garbage collector.
	input, output []byte
	order         = binary.LittleEndian
)

func address(data []byte) uint32 { return uint32(uintptr(unsafe.Pointer(unsafe.SliceData(data)))) }

func answer(content []byte, err error) uint64 {
	if err != nil {
		output = append([]byte{failed}, err.Error()...)
	} else {
		output = append([]byte{done}, content...)
	}
	return uint64(address(output))<<32 | uint64(len(output))
}

func appendBytes(out, data []byte) []byte {
	return append(order.AppendUint32(out, uint32(len(data))), data...)
}

//go:wasmexport aspen_abi_version
func abiVersion() int32 {
	if daemon == nil {
		panic("call guest.Register in init")
	}
	return 1
}

//go:wasmexport aspen_reserve
func reserve(length uint32) uint32 {
	input = make([]byte, length, length+1)
	return address(input)
}

//go:wasmexport daemon_process
func process(_, _ uint32) uint64 {
	var results []byte
	for rest := input[4:]; len(rest) > 0; {
		end := 16 + order.Uint32(rest[12:])
		outputs, err := daemon.Process(Event{order.Uint32(rest), order.Uint64(rest[4:]), rest[16:end:end]})
		rest = rest[end:]
		if errors.Is(err, ErrDropEvent) {
			results = appendBytes(append(results, failed), []byte(err.Error()))
			continue
		} else if err != nil {
			return answer(nil, err)
		}
		results = order.AppendUint32(append(results, done), uint32(len(outputs)))
		for _, data := range outputs {
			results = appendBytes(results, data)
		}
	}
	return answer(results, nil)
}

//go:wasmexport daemon_snapshot
func snapshot(_, _ uint32) uint64 { return answer(daemon.Snapshot()) }

//go:wasmexport daemon_restore
func restore(_, _ uint32) uint64 { return answer(nil, daemon.Restore(input)) }

// A daemon that has not crashed is healthy.
//
//go:wasmexport daemon_health
func health(_, _ uint32) uint64 { return answer(make([]byte, 5), nil) }
