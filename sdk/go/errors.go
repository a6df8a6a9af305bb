package aspen

import (
	"context"
	"errors"
)

// What a program can do about an error. Compare with errors.Is; errors.As finds the whole [Error].
var (
	// ErrInvalidArgument means that an argument is invalid: correct it.
	ErrInvalidArgument = errors.New("invalid argument")
	// ErrNotFound means that what was named does not exist.
	ErrNotFound = errors.New("not found")
	// ErrConflict means that another program uses or has changed it.
	ErrConflict = errors.New("conflict")
	// ErrDenied means that the program lacks a permission.
	ErrDenied = errors.New("denied")
	// ErrTimedOut means that no answer came in time. The work may have been done. It is
	// context.DeadlineExceeded, too.
	ErrTimedOut = errors.New("timed out")
	// ErrUnavailable means that the other side cannot be reached, or has too much to do: try again later.
	ErrUnavailable = errors.New("unavailable")
	// ErrCallFailed means that the service answered with an error of its own. Its Code names it.
	ErrCallFailed = errors.New("the call failed")
	// ErrClosed means that the node or the connection is closed.
	ErrClosed = errors.New("closed")
	// ErrInternal means a fault of the other program, of this package or of the system below it.
	ErrInternal = errors.New("internal error")
	// ErrInterrupted means that the server stopped or was lost during a call. The call may have run.
	ErrInterrupted = errors.New("interrupted")
)

// kinds has the errors at the places of their numbers in C, which are negative there.
var kinds = [...]error{
	nil, ErrInvalidArgument, ErrNotFound, ErrConflict, ErrDenied, ErrTimedOut, ErrUnavailable, ErrCallFailed,
	ErrClosed, ErrInternal, ErrInterrupted,
}

func kindOf(status int64) error {
	if status < 0 && int(-status) < len(kinds) {
		return kinds[-status]
	}
	return ErrInternal
}

func statusOf(kind error) int {
	for i, known := range kinds {
		if i > 0 && errors.Is(kind, known) {
			return -i
		}
	}
	return -7 // ErrCallFailed
}

// Error says why an operation failed.
//
// A handler returns one to choose what its caller gets:
//
//	return nil, &aspen.Error{Kind: aspen.ErrCallFailed, Code: "no_name", Message: "whom shall I greet?"}
type Error struct {
	// Kind is one of the errors of this package, such as ErrNotFound.
	Kind error
	// Message says what failed, and why.
	Message string
	// Hint says what a person can do about it. It may be empty.
	Hint string
	// Code is a stable word of the service or the cluster, such as NO_QUORUM, or empty.
	Code string
	// isOfEngine is true if an operation of this package failed, and the program did not make the error itself.
	isOfEngine bool
}

// Error returns the message with the hint.
func (e *Error) Error() string {
	if e.Hint != "" {
		return e.Message + ". " + e.Hint
	}
	return e.Message
}

// Unwrap returns the kind, for errors.Is.
func (e *Error) Unwrap() error { return e.Kind }

// Is makes a timeout equal to that of a context.
func (e *Error) Is(target error) bool {
	return target == context.DeadlineExceeded && e.Kind == ErrTimedOut
}

// ended returns the error of a context that has ended.
func ended(ctx context.Context, operation string) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &Error{Kind: ErrTimedOut, Message: operation + ": no answer in time"}
	}
	return ctx.Err()
}
