package aspen

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The behaviour that all languages share is in ../vectors, whose README explains the steps.

type step map[string]any

func (s step) text(name string) string {
	text, _ := s[name].(string)
	return text
}

func vectors(t *testing.T, name string, into any) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "vectors", name))
	must(t, err)
	must(t, json.Unmarshal(text, into))
}

// stage has what the steps keep.
type stage struct {
	known     map[string]any
	files     string
	cancelled atomic.Int32
}

// begun is a call that runs on.
type begun struct {
	cancel context.CancelFunc
	done   chan error
}

// isNamed compares a name of Go with one of the vectors.
func isNamed(name, other string) bool {
	return strings.EqualFold(name, strings.ReplaceAll(other, "_", ""))
}

func method(of any, name string) (reflect.Value, error) {
	value := reflect.ValueOf(of)
	for i := 0; i < value.NumMethod(); i++ {
		if isNamed(value.Type().Method(i).Name, name) {
			return value.Method(i), nil
		}
	}
	return value, fmt.Errorf("%T has no method %s", of, name)
}

func member(of any, name string) any {
	value := reflect.Indirect(reflect.ValueOf(of))
	if headers, areHeaders := of.(map[string]string); areHeaders {
		return headers[name]
	}
	if value.Kind() == reflect.Struct {
		if found := value.FieldByNameFunc(func(own string) bool { return isNamed(own, name) }); found.IsValid() {
			return found.Interface()
		}
	}
	found, err := method(of, name)
	if err != nil {
		panic(err)
	}
	return found.Call(nil)[0].Interface()
}

// filled is an argument or result with what was kept.
func (s *stage) filled(value any) any {
	switch value := value.(type) {
	case string:
		if !strings.HasPrefix(value, "$") {
			return strings.ReplaceAll(value, "{folder}", s.files)
		}
		names := strings.Split(value[1:], ".")
		found := s.known[names[0]]
		for _, name := range names[1:] {
			found = member(found, name)
		}
		return found
	case []any:
		list := make([]any, len(value))
		for i, item := range value {
			list[i] = s.filled(item)
		}
		return list
	case map[string]any:
		if seconds, isTime := value["seconds"].(float64); isTime && len(value) == 1 {
			return time.Duration(seconds * float64(time.Second))
		}
		filled := map[string]any{}
		for name, item := range value {
			filled[name] = s.filled(item)
		}
		return filled
	}
	return value
}

// fitted is a value as an argument of a type.
func fitted(value any, to reflect.Type) reflect.Value {
	if value == nil {
		return reflect.Zero(to)
	}
	given := reflect.ValueOf(value)
	if is, isBool := value.(bool); isBool && to == reflect.TypeOf(Either) {
		return reflect.ValueOf(map[bool]Choice{true: Yes, false: No}[is])
	}
	if list, isList := value.([]any); isList && to.Kind() == reflect.Slice && to.Elem().Kind() != reflect.Interface {
		made := reflect.MakeSlice(to, len(list), len(list))
		for i, item := range list {
			made.Index(i).Set(fitted(item, to.Elem()))
		}
		return made
	}
	if values, isMap := value.(map[string]any); isMap && to == reflect.TypeOf(map[string]string{}) {
		texts := map[string]string{}
		for name, text := range values {
			texts[name] = text.(string)
		}
		return reflect.ValueOf(texts)
	}
	return given.Convert(to)
}

// fill sets the members of options.
func fill(options reflect.Value, values map[string]any) {
	for name, value := range values {
		for i := 0; i < options.NumField(); i++ {
			if isNamed(options.Type().Field(i).Name, name) {
				options.Field(i).Set(fitted(value, options.Field(i).Type()))
				delete(values, name)
			}
		}
	}
}

// arguments fits those of a step to a method of Go: its context is first, and options are structures.
func (s *stage) arguments(ctx context.Context, of reflect.Type, given []any, options map[string]any) []reflect.Value {
	var arguments []reflect.Value
	next := func() any {
		if len(given) == 0 {
			return nil
		}
		first := given[0]
		given = given[1:]
		return first
	}
	for i := 0; i < of.NumIn(); i++ {
		to := of.In(i)
		isLast := of.IsVariadic() && i == of.NumIn()-1
		switch {
		case to == reflect.TypeOf((*context.Context)(nil)).Elem():
			arguments = append(arguments, reflect.ValueOf(ctx))
		case isLast && to.Elem().Kind() == reflect.Struct:
			chosen := reflect.New(to.Elem()).Elem()
			fill(chosen, options)
			arguments = append(arguments, chosen)
		case isLast:
			if list, isList := first(given).([]any); isList {
				given = list
			}
			for len(given) > 0 {
				arguments = append(arguments, fitted(next(), to.Elem()))
			}
		case to.Kind() == reflect.Struct && (len(given) == 0 || reflect.TypeOf(given[0]) != to):
			query := reflect.New(to).Elem()
			query.Field(0).Set(fitted(next(), to.Field(0).Type))
			fill(query, options)
			arguments = append(arguments, query)
		case len(given) == 0 && to.Kind() == reflect.String && len(options) == 1:
			for name, value := range options {
				arguments = append(arguments, fitted(value, to))
				delete(options, name)
			}
		default:
			arguments = append(arguments, fitted(next(), to))
		}
	}
	if len(given)+len(options) > 0 {
		panic(fmt.Sprint("arguments are left: ", given, options))
	}
	return arguments
}

func first(list []any) any {
	if len(list) == 0 {
		return nil
	}
	return list[0]
}

// do calls the method that a step names.
func (s *stage) do(ctx context.Context, what string, asked step) (any, error) {
	owner, name, _ := strings.Cut(what, ".")
	found, err := method(s.known[owner], name)
	if err != nil {
		return nil, err
	}
	given, _ := s.filled(asked["with"]).([]any)
	options, _ := s.filled(asked["options"]).(map[string]any)
	if timeout, has := options["timeout"].(time.Duration); has {
		delete(options, "timeout")
		if timeout == 0 {
			options["no_wait"] = true
		} else {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, timeout)
			defer cancel()
		}
	}
	var response any
	last := found.Type().NumIn() - 1
	hasResponse := name == "call" || name == "call_tool" || name == "finish" && last == 1
	arguments := s.arguments(ctx, found.Type(), given, options)
	if hasResponse {
		arguments[last] = reflect.ValueOf(&response)
	}
	results := found.Call(arguments)
	if count := len(results); count > 0 {
		if failed, isError := results[count-1].Interface().(error); isError {
			return nil, failed
		}
	}
	if hasResponse || len(results) == 0 {
		return response, nil
	}
	if found.Type().Out(0) == reflect.TypeOf((*error)(nil)).Elem() {
		return nil, nil
	}
	return results[0].Interface(), nil
}

func (s *stage) next(ctx context.Context, name string) (any, error) {
	next, err := method(s.known[name], "next")
	if err != nil {
		return nil, err
	}
	results := next.Call([]reflect.Value{reflect.ValueOf(ctx)})
	err, _ = results[1].Interface().(error)
	return results[0].Interface(), err
}

func (s *stage) start(ctx context.Context, name string) error {
	options := StartOptions{}
	if name == "a" {
		options.Storage = filepath.Join(folder, "storage")
	}
	started, err := Start(ctx, options)
	s.known[name] = started
	return err
}

// methods are what the nodes serve.
func (s *stage) methods() Methods {
	return Methods{
		"double": Unary(func(_ context.Context, number float64) (float64, error) { return 2 * number, nil }),
		"caller": Unary(func(ctx context.Context, _ any) (string, error) { return Caller(ctx), nil }),
		"refuse": Unary(func(context.Context, any) (any, error) {
			return nil, &Error{Kind: ErrCallFailed, Code: "no_name", Message: "whom shall I greet?"}
		}),
		"wait": Unary(func(ctx context.Context, _ any) (any, error) {
			<-ctx.Done()
			s.cancelled.Add(1)
			return nil, ctx.Err()
		}),
		"count": ServerStream(func(_ context.Context, end int, send func(int) error) error {
			for number := 0; number < end; number++ {
				if err := send(number); err != nil {
					return err
				}
			}
			return nil
		}),
		"total": ClientStream(func(ctx context.Context, numbers *Stream[float64]) (float64, error) {
			sum := 0.0
			for {
				number, err := numbers.Next(ctx)
				if errors.Is(err, io.EOF) {
					return sum, nil
				} else if err != nil {
					return 0, err
				}
				sum += number
			}
		}),
		"squares": BidiStream(func(ctx context.Context, numbers *Stream[float64], send func(float64) error) error {
			for {
				number, err := numbers.Next(ctx)
				if errors.Is(err, io.EOF) {
					return nil
				} else if err != nil {
					return err
				}
				if err := send(number * number); err != nil {
					return err
				}
			}
		}),
	}
}

type addition struct {
	A int `json:"a"`
	B int `json:"b"`
}

func add(_ context.Context, numbers addition) (int, error) { return numbers.A + numbers.B, nil }

// counter counts events.
type counter struct{ Total int }

func (c *counter) Process(InputEvent) ([]any, error) {
	c.Total++
	return []any{map[string]int{"total": c.Total}}, nil
}

func (c *counter) Snapshot() (any, error) { return c.Total, nil }

func (c *counter) Restore(state Data) error { return state.Decode(&c.Total) }

func (s *stage) step(ctx context.Context, asked step) (any, error) {
	switch {
	case asked["next"] != nil:
		return s.next(ctx, asked.text("next"))
	case asked["end"] != nil:
		item, err := s.next(ctx, asked.text("end"))
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		return nil, fmt.Errorf("no end, but %v (%w)", item, err)
	case asked["enter"] != nil:
		lock, err := s.do(ctx, asked.text("enter"), asked)
		if err != nil {
			return nil, err
		}
		go lock.(*Lock).Lost(ctx)
		return lock, lock.(*Lock).Check()
	case asked["leave"] != nil:
		return nil, s.known[asked.text("leave")].(*Lock).Close()
	case asked["serve"] != nil:
		return s.known[asked.text("serve")].(*Cluster).Serve(asked.text("service"), s.methods())
	case asked["serve_tools"] != nil:
		return s.known[asked.text("serve_tools")].(*Cluster).ServeTools(NewTool("add", "Adds two numbers.", add))
	case asked["host_daemons"] != nil:
		kinds := map[string]func() Daemon{"counter": func() Daemon { return &counter{} }}
		return s.known[asked.text("host_daemons")].(*Cluster).HostDaemons(kinds)
	case asked["cancelled"] != nil:
		for s.cancelled.Load() == 0 {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			time.Sleep(10 * time.Millisecond)
		}
		s.cancelled.Store(0)
		return nil, nil
	case asked["restart"] != nil:
		if err := s.known[asked.text("restart")].(*Cluster).Close(); err != nil {
			return nil, err
		}
		return nil, s.start(ctx, asked.text("restart"))
	case asked["begin"] != nil:
		inner, cancel := context.WithCancel(ctx)
		call := begun{cancel, make(chan error, 1)}
		s.known[asked.text("begin")] = call
		go func() {
			_, err := s.do(inner, asked.text("do"), asked)
			call.done <- err
		}()
		time.Sleep(100 * time.Millisecond)
		return nil, nil
	case asked["cancel"] != nil:
		call := s.known[asked.text("cancel")].(begun)
		call.cancel()
		if err := <-call.done; !errors.Is(err, context.Canceled) {
			return nil, fmt.Errorf("cancelled, but %w", err)
		}
		return nil, nil
	case asked["finish"] != nil:
		return nil, <-s.known[asked.text("finish")].(begun).done
	}
	return s.do(ctx, asked.text("do"), asked)
}

// isSame compares a result with what the vectors expect: of structures the fields that are named there.
func isSame(expected, found any) bool {
	if text, isJSON := found.(json.RawMessage); isJSON {
		found = Data(text)
	}
	if data, isData := found.(Data); isData {
		if text, isText := expected.(string); isText {
			return string(data) == text
		}
		found = nil
		if data != nil && data.Decode(&found) != nil {
			return false
		}
	}
	switch expected := expected.(type) {
	case nil:
		return found == nil || reflect.ValueOf(found).IsZero()
	case []any:
		list := reflect.ValueOf(found)
		if list.Kind() != reflect.Slice || list.Len() != len(expected) {
			return false
		}
		for i, item := range expected {
			if !isSame(item, list.Index(i).Interface()) {
				return false
			}
		}
		return true
	case map[string]any:
		if found == nil {
			return false
		}
		for name, item := range expected {
			known, isMap := found.(map[string]any)
			if isMap && !isSame(item, known[name]) || !isMap && !isSame(item, member(found, name)) {
				return false
			}
		}
		return true
	}
	return fmt.Sprint(expected) == fmt.Sprint(found)
}

func (s *stage) check(t *testing.T, asked step, result any, err error) error {
	if name := asked.text("raises"); name != "" {
		named := map[string]error{
			"InvalidArgument": ErrInvalidArgument, "NotFound": ErrNotFound, "Conflict": ErrConflict, "Denied": ErrDenied,
			"TimedOut": ErrTimedOut, "Unavailable": ErrUnavailable, "CallFailed": ErrCallFailed, "Closed": ErrClosed,
		}
		var known *Error
		if !errors.Is(err, named[name]) || !errors.As(err, &known) {
			return fmt.Errorf("%v (%w) instead of %s", result, err, name)
		}
		if code := asked.text("code"); code != "" && known.Code != code {
			return fmt.Errorf("the code %q instead of %q", known.Code, code)
		}
		return nil
	}
	expected, has := asked["gives"]
	if has && expected == nil && (errors.Is(err, ErrNotFound) || errors.Is(err, ErrTimedOut)) {
		// What other languages return as nothing is an error in Go.
		return nil
	}
	if err != nil {
		return err
	}
	if name := asked.text("as"); name != "" {
		s.known[name] = result
	}
	expected = s.filled(expected)
	if expected == "TOOLS_OPENAI" {
		vectors(t, "tools-openai.json", &expected)
	}
	if has && !isSame(expected, result) {
		return fmt.Errorf("%+v instead of %v", result, expected)
	}
	return nil
}

func (s *stage) run(t *testing.T, asked step) {
	ctx := within(t)
	for {
		result, err := s.step(ctx, asked)
		err = s.check(t, asked, result, err)
		if err == nil {
			return
		}
		if asked["soon"] == nil || ctx.Err() != nil {
			text, _ := json.Marshal(asked)
			t.Fatalf("%s: %v", text, err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func TestBehaviour(t *testing.T) {
	var used sync.Map
	observe = func(class, operation string) { used.Store(class+"."+operation, true) }
	defer func() { observe = nil }()
	s := &stage{known: map[string]any{}, files: filepath.Join(folder, "files")}
	must(t, os.Mkdir(s.files, 0o700))
	must(t, s.start(within(t), "a"))
	must(t, s.start(within(t), "b"))
	kv, err := Connect(within(t))
	must(t, err)
	s.known["kv"] = kv
	checkJobsAndTraces(t, kv)

	var cases []struct {
		Name  string
		Steps []step
	}
	vectors(t, "behaviour.json", &cases)
	for _, each := range cases {
		t.Run(each.Name, func(t *testing.T) {
			for _, asked := range each.Steps {
				s.run(t, asked)
			}
		})
	}
	must(t, s.known["b"].(*Cluster).Close())

	var surface struct {
		Classes map[string]map[string][]string
	}
	vectors(t, "surface.json", &surface)
	for class, operations := range surface.Classes {
		for operation := range operations {
			if _, was := used.Load(class + "." + operation); !was {
				t.Errorf("no step uses %s.%s", class, operation)
			}
		}
	}
}

func TestValuesTravelAsTheSameBytes(t *testing.T) {
	var cases []struct {
		Value any
		Hex   string
	}
	vectors(t, "values.json", &cases)
	for _, each := range cases {
		if number, isNumber := each.Value.(float64); isNumber {
			each.Value = int64(number)
		}
		data, err := encode(each.Value)
		must(t, err)
		if hex.EncodeToString(data) != each.Hex {
			t.Errorf("%v travels as %q", each.Value, data)
		}
	}
}

func TestRecordsHaveTheFieldsOfTheEngine(t *testing.T) {
	var surface struct{ Records map[string][]string }
	vectors(t, "surface.json", &surface)
	for _, known := range []any{
		Event{}, LogEvent{}, Task{}, Memory{}, Blob{}, Member{}, Offer{}, Entry{}, Change{}, Committed{}, Message{},
		InputEvent{},
	} {
		of := reflect.TypeOf(known)
		fields := surface.Records[of.Name()]
		delete(surface.Records, of.Name())
		for i, name := range fields {
			if i >= of.NumField() || !isNamed(of.Field(i).Name, name) {
				t.Errorf("%v has no field %s at its place", of, name)
			}
		}
	}
	if len(surface.Records) > 0 {
		t.Errorf("these records are missing: %v", surface.Records)
	}
}
