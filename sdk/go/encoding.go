package aspen

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"
)

// The encoding is described in aspen.h.
const (
	extJSON     = 1
	extObject   = 2
	extFunction = 3
	extRecord   = 4
)

// function is the number of a function of this program, as an argument.
type function uint64

// appendValue writes an argument. Zero times are left out: they stand for the default.
func appendValue(out []byte, value any) []byte {
	switch value := value.(type) {
	case nil:
		return append(out, 0xc0)
	case bool:
		if value {
			return append(out, 0xc3)
		}
		return append(out, 0xc2)
	case int:
		return appendNumber(out, 0xd3, uint64(value))
	case int64:
		return appendNumber(out, 0xd3, uint64(value))
	case uint64:
		return appendNumber(out, 0xcf, value)
	case time.Duration:
		return appendNumber(out, 0xcb, math.Float64bits(value.Seconds()))
	case string:
		return append(appendLength(out, 0xdb, len(value)), value...)
	case []byte:
		return append(appendLength(out, 0xc6, len(value)), value...)
	case jsonText:
		return append(append(appendLength(out, 0xc9, len(value)), extJSON), value...)
	case *object:
		return appendNumber(append(out, 0xd7), extObject, value.handle)
	case function:
		return appendNumber(append(out, 0xd7), extFunction, uint64(value))
	case []string:
		out = appendLength(out, 0xdd, len(value))
		for _, item := range value {
			out = appendValue(out, item)
		}
		return out
	case []any:
		out = appendLength(out, 0xdd, len(value))
		for _, item := range value {
			out = appendValue(out, item)
		}
		return out
	}
	panic(fmt.Sprintf("aspen: no argument is a %T", value))
}

func appendNumber(out []byte, form byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64(append(out, form), number)
}

func appendLength(out []byte, form byte, length int) []byte {
	return binary.BigEndian.AppendUint32(append(out, form), uint32(length))
}

// record is a result with named fields, one after the other.
type record struct {
	name   string
	fields []any
}

// reader reads what the library wrote. The library writes nothing that is invalid.
type reader struct{ left []byte }

func (r *reader) take(length int) []byte {
	taken := r.left[:length:length]
	r.left = r.left[length:]
	return taken
}

// number reads a number of 1, 2, 4 or 8 bytes.
func (r *reader) number(size int) uint64 {
	var number uint64
	for _, next := range r.take(size) {
		number = number<<8 | uint64(next)
	}
	return number
}

func (r *reader) list(length int) []any {
	items := make([]any, length)
	for i := range items {
		items[i] = r.value()
	}
	return items
}

func (r *reader) value() any {
	form := r.number(1)
	switch {
	case form <= 0x7f || form >= 0xe0:
		return int64(int8(form))
	case form <= 0x9f:
		return r.list(int(form & 0x0f))
	case form <= 0xbf:
		return string(r.take(int(form & 0x1f)))
	}
	switch form {
	case 0xc0:
		return nil
	case 0xc2, 0xc3:
		return form == 0xc3
	case 0xc4, 0xc5, 0xc6:
		return Data(r.take(int(r.number(1 << (form - 0xc4)))))
	case 0xc7, 0xc8, 0xc9:
		return r.extension(int(r.number(1 << (form - 0xc7))))
	case 0xcb:
		return math.Float64frombits(r.number(8))
	case 0xd3:
		return int64(r.number(8))
	case 0xd9, 0xda, 0xdb:
		return string(r.take(int(r.number(1 << (form - 0xd9)))))
	case 0xdc, 0xdd:
		return r.list(int(r.number(2 << (form - 0xdc))))
	}
	panic(fmt.Sprintf("aspen: the library and this package are of different versions (%#x)", form))
}

func (r *reader) extension(length int) any {
	kind, data := r.number(1), r.take(length)
	switch kind {
	case extJSON:
		return jsonText(data)
	case extObject:
		return newObject(binary.BigEndian.Uint64(data), string(data[8:]))
	case extRecord:
		inner := reader{data}
		return record{inner.value().(string), inner.value().([]any)}
	}
	panic(fmt.Sprintf("aspen: the library and this package are of different versions (%d)", kind))
}

// fields reads the fields of a record in their order.
type fields []any

func fieldsOf(value any) *fields {
	known, _ := value.(record)
	all := fields(known.fields)
	return &all
}

// field reads the next field, or its zero value if it is absent.
func field[T any](all *fields) T {
	var value T
	if len(*all) > 0 {
		value, _ = (*all)[0].(T)
		*all = (*all)[1:]
	}
	return value
}

func (f *fields) text() string    { return field[string](f) }
func (f *fields) data() Data      { return field[Data](f) }
func (f *fields) yes() bool       { return field[bool](f) }
func (f *fields) number() uint64  { return uint64(field[int64](f)) }
func (f *fields) texts() []string { return textsOf(field[[]any](f)) }

func (f *fields) time() time.Time {
	return time.UnixMilli(int64(math.Round(field[float64](f) * 1000)))
}

func textsOf(value any) []string {
	items, _ := value.([]any)
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i], _ = item.(string)
	}
	return texts
}

func numberOf(value any) uint64 {
	number, _ := value.(int64)
	return uint64(number)
}

// listOf converts the items of a list.
func listOf[T any](value any, convert func(any) T) []T {
	items, _ := value.([]any)
	list := make([]T, len(items))
	for i, item := range items {
		list[i] = convert(item)
	}
	return list
}
