package aspen

import "context"

// InjectTrace and ExtractTrace join the program's OpenTelemetry: calls, events and jobs then carry the trace of their
// context. Set both once, before you connect:
//
//	aspen.InjectTrace = func(ctx context.Context, headers map[string]string) {
//		otel.GetTextMapPropagator().Inject(ctx, propagation.MapCarrier(headers))
//	}
//	aspen.ExtractTrace = func(ctx context.Context, headers map[string]string) context.Context {
//		return otel.GetTextMapPropagator().Extract(ctx, propagation.MapCarrier(headers))
//	}
var (
	InjectTrace  func(ctx context.Context, headers map[string]string)
	ExtractTrace = func(ctx context.Context, headers map[string]string) context.Context { return ctx }
)

// traced returns headers together with those of the context's trace.
func traced(ctx context.Context, headers map[string]string) map[string]string {
	if InjectTrace == nil {
		return headers
	}
	all := map[string]string{}
	InjectTrace(ctx, all)
	for name, value := range headers {
		all[name] = value
	}
	return all
}

func pairs(headers map[string]string) (list []any) {
	for name, value := range headers {
		list = append(list, []string{name, value})
	}
	return list
}

// metadata returns the subject, key and headers of an event as an argument.
func metadata(ctx context.Context, subject, key string, headers map[string]string) any {
	if headers = traced(ctx, headers); subject == "" && key == "" && len(headers) == 0 {
		return nil
	}
	return []any{subject, key, pairs(headers)}
}

func (f *fields) headers() map[string]string {
	text := field[jsonText](f)
	if text == nil {
		return nil
	}
	var headers map[string]string
	// The engine writes nothing else here.
	_ = Data(text).Decode(&headers)
	return headers
}
