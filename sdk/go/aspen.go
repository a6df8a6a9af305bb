// Package aspen has events, calls and shared state for programs on an encrypted mesh.
//
//	node, err := aspen.Start(ctx)
//	defer node.Close()
//	node.Publish(ctx, "sensors/temperature", map[string]float64{"c": 21.5})
//	err = node.Client("greeter").Call(ctx, "hello", request, &response)
//
//	kv, err := aspen.Connect(ctx)
//	defer kv.Close()
//	kv.Set(ctx, "greeting", "hello")
//
// Everything that waits has a context. When the context ends, so does the work, at the other side too. A
// waiting goroutine holds no thread of the system.
//
// Events and values are sent as they are if they are strings or bytes, and as JSON otherwise.
package aspen

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// Data is what an event, a key or a response holds.
type Data []byte

// String returns the data as text.
func (d Data) String() string { return string(d) }

// Decode reads the data as JSON into a variable, as json.Unmarshal does.
func (d Data) Decode(into any) error { return json.Unmarshal(d, into) }

// jsonText is a value as JSON text, in the form that all languages send.
type jsonText []byte

func toJSON(value any) (jsonText, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		return nil, &Error{Kind: ErrInvalidArgument, Message: err.Error()}
	}
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), nil
}

// encode returns the bytes of an event or of a key's value.
func encode(value any) ([]byte, error) {
	switch value := value.(type) {
	case string:
		return []byte(value), nil
	case []byte:
		return value, nil
	case Data:
		return value, nil
	}
	return toJSON(value)
}

func encodeAll(values []any) ([]any, error) {
	encoded := make([]any, len(values))
	for i, value := range values {
		data, err := encode(value)
		if err != nil {
			return nil, err
		}
		encoded[i] = data
	}
	return encoded, nil
}

// only returns the options of a call. A call with several is a mistake in the program, which would lose all but the
// first.
func only[T any](options []T) T {
	var chosen T
	if len(options) > 1 {
		panic(fmt.Sprintf("aspen: pass one %T with all settings, not %d", chosen, len(options)))
	}
	if len(options) == 1 {
		chosen = options[0]
	}
	return chosen
}
