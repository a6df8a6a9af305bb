package aspen

import (
	"context"
	"encoding/json"
	"reflect"
	"strings"
)

// Tool is a function that AI agents call. NewTool makes one.
type Tool struct {
	Name        string
	Description string
	// Version is "1" unless you set it.
	Version string
	// InputSchema is the JSON Schema of the arguments.
	InputSchema any
	answer      handler
}

// NewTool makes a tool of a function. The schema of its arguments follows from the type Arguments, a
// structure with names in json tags. Models read the description, and that of a field in a tag such as
// `description:"in Celsius"`.
func NewTool[Arguments, Result any](
	name, description string, function func(context.Context, Arguments) (Result, error),
) Tool {
	schema := schemaOf(reflect.TypeOf((*Arguments)(nil)).Elem())
	return Tool{name, description, "1", schema, Unary(function).answer}
}

// schemaOf returns the JSON Schema of a type.
func schemaOf(of reflect.Type) map[string]any {
	switch of.Kind() {
	case reflect.String:
		return map[string]any{"type": "string"}
	case reflect.Bool:
		return map[string]any{"type": "boolean"}
	case reflect.Float32, reflect.Float64:
		return map[string]any{"type": "number"}
	case reflect.Pointer:
		return schemaOf(of.Elem())
	case reflect.Slice, reflect.Array:
		return map[string]any{"type": "array", "items": schemaOf(of.Elem())}
	case reflect.Map:
		return map[string]any{"type": "object", "additionalProperties": schemaOf(of.Elem())}
	case reflect.Struct:
		return schemaOfStruct(of)
	}
	if of.Kind() >= reflect.Int && of.Kind() <= reflect.Uint64 {
		return map[string]any{"type": "integer"}
	}
	return map[string]any{}
}

func schemaOfStruct(of reflect.Type) map[string]any {
	properties, required := map[string]any{}, []string{}
	for i := 0; i < of.NumField(); i++ {
		member := of.Field(i)
		name, terms, _ := strings.Cut(member.Tag.Get("json"), ",")
		if !member.IsExported() || name == "-" {
			continue
		}
		if name == "" {
			name = member.Name
		}
		property := schemaOf(member.Type)
		if description := member.Tag.Get("description"); description != "" {
			property["description"] = description
		}
		properties[name] = property
		if !strings.Contains(terms, "omitempty") && member.Type.Kind() != reflect.Pointer {
			required = append(required, name)
		}
	}
	schema := map[string]any{"type": "object", "properties": properties, "additionalProperties": false}
	if len(required) > 0 {
		schema["required"] = required
	}
	return schema
}

// ServeTools offers tools to the AI agents of the mesh. A node offers one set.
func (n *Node) ServeTools(tools ...Tool) (*Service, error) {
	offered := make([]any, len(tools))
	for i, tool := range tools {
		parts, err := toJSON(map[string]any{
			"id": tool.Name, "version": tool.Version, "description": tool.Description, "input_schema": tool.InputSchema,
		})
		if err != nil {
			return nil, err
		}
		offered[i] = []any{parts, theQueue().share(tool.answer)}
	}
	return serviceOf(n.native.now("serve_tools", offered))
}

// Tools returns the tools of all other nodes, each as a JSON object. With "openai", "anthropic", "gemini" or
// "mcp", it is written as that provider's API takes it.
func (n *Node) Tools(ctx context.Context, provider string) ([]json.RawMessage, error) {
	value, err := n.native.do(ctx, "tools", optional(provider))
	if err != nil {
		return nil, err
	}
	var tools []json.RawMessage
	err = decode(value, &tools)
	return tools, err
}

func argumentsOf(arguments any) (jsonText, error) {
	if arguments == nil {
		return jsonText("{}"), nil
	}
	return toJSON(arguments)
}

// CallTool calls a tool by the name that it has in a list of tools, and decodes its result as Client.Call does.
func (n *Node) CallTool(ctx context.Context, name string, arguments, result any) error {
	text, err := argumentsOf(arguments)
	if err != nil {
		return err
	}
	value, err := n.native.do(ctx, "call_tool", name, text)
	if err != nil {
		return err
	}
	return decode(value, result)
}

// FollowTool calls a tool, and returns what it tells meanwhile. The type of its last event is "result" or
// "error".
func (n *Node) FollowTool(ctx context.Context, name string, arguments any) (*Stream[Data], error) {
	text, err := argumentsOf(arguments)
	if err != nil {
		return nil, err
	}
	events, err := n.native.do(ctx, "follow_tool", name, text)
	return streamOf(events, err, sure(dataOf))
}
