// Expressions that people have written.
package main

import (
	"fmt"
	"go/scanner"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"cel.dev/expr"
	_ "cel.dev/expr/conformance/proto2"
	_ "cel.dev/expr/conformance/proto3"
	"cel.dev/expr/conformance/test"
	"github.com/google/cel-go/cel"
	"google.golang.org/protobuf/encoding/prototext"
)

var message = regexp.MustCompile(`TestAllTypes|Value\{|google\.protobuf\.(\w+ ?\{|Null)|cel\.expr\.|GlobalEnum`)

func files(module, pattern string) []string {
	folder := must(exec.Command("go", "list", "-m", "-f", "{{.Dir}}", module).Output())
	return must(filepath.Glob(filepath.Join(strings.TrimSpace(string(folder)), pattern)))
}

// Google's cases. Each says whether it applies to Kubernetes, or why not.
func (o *oracle) conformance(tell func(answer)) {
	for _, path := range files("cel.dev/expr", "tests/simple/testdata/*.textproto") {
		var file test.SimpleTestFile
		must(0, prototext.Unmarshal(must(os.ReadFile(path)), &file))
		for _, section := range file.Section {
			for _, one := range section.Test {
				told, standing := o.judge(one)
				told["case"], told["standing"] = file.Name+"/"+section.Name+"/"+one.Name, standing
				tell(told)
			}
		}
	}
}

func (o *oracle) judge(one *test.SimpleTest) (answer, string) {
	if message.MatchString(one.Expr+fmt.Sprint(one.Bindings, one.TypeEnv)) || strings.Contains(fmt.Sprint(one.Bindings), "object_value") {
		return answer{}, "it needs messages of protobuf"
	}
	if strings.Contains(one.Expr, "cel.i") {
		return answer{}, "Kubernetes does not have the function"
	}
	text := one.Expr
	for _, name := range one.TypeEnv {
		value := one.Bindings[name.Name]
		if value == nil || strings.Contains(name.Name, ".") {
			return answer{}, "it needs declarations of its own"
		}
		text = fmt.Sprintf("[%s].map(%s, %s)[0]", literal(value.GetValue()), name.Name, text)
	}
	told := o.ask(text)
	got, hasValue := told["value"]
	var wanted any = true
	for _, value := range []*expr.Value{one.GetValue(), one.GetTypedResult().GetResult()} {
		if value != nil {
			wanted = plain(must(cel.ProtoAsValue(o.env.CELTypeAdapter(), value)))
		}
	}
	mustFail := one.GetEvalError() != nil || one.GetAnyEvalErrors() != nil
	switch refused := fmt.Sprint(told["refused"]); {
	case mustFail && !hasValue, !mustFail && hasValue && (one.CheckOnly || reflect.DeepEqual(got, wanted)):
		return told, "it applies"
	case strings.Contains(refused, "undeclared reference"):
		return told, "Kubernetes does not have the function"
	case told["refused"] != nil:
		return told, "Kubernetes checks types and literals more strictly"
	}
	return told, "Kubernetes gives another result"
}

func literal(value *expr.Value) string {
	var parts []string
	switch kind := value.Kind.(type) {
	case *expr.Value_ListValue:
		for _, item := range kind.ListValue.Values {
			parts = append(parts, literal(item))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case *expr.Value_MapValue:
		for _, entry := range kind.MapValue.Entries {
			parts = append(parts, literal(entry.Key)+": "+literal(entry.Value))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case *expr.Value_BoolValue:
		return fmt.Sprint(kind.BoolValue)
	case *expr.Value_Int64Value:
		return fmt.Sprint(kind.Int64Value)
	case *expr.Value_Uint64Value:
		return fmt.Sprint(kind.Uint64Value, "u")
	case *expr.Value_DoubleValue:
		return fmt.Sprintf("double('%g')", kind.DoubleValue)
	case *expr.Value_StringValue:
		return strconv.Quote(kind.StringValue)
	case *expr.Value_BytesValue:
		return "b" + strconv.Quote(string(kind.BytesValue))
	}
	return "null"
}

// All texts in upstream's tests that are expressions without variables.
func (o *oracle) harvest(tell func(answer)) {
	paths := append(files("k8s.io/apiserver", "pkg/cel/library/*_test.go"), files("github.com/google/cel-go", "[ce][ehx]*/*_test.go")...)
	seen := map[string]bool{}
	foreign := regexp.MustCompile(`Syntax error|undeclared reference|undefined field`)
	for _, path := range append(paths, files("k8s.io/apiextensions-apiserver", "pkg/apiserver/schema/cel/*_test.go")...) {
		source := must(os.ReadFile(path))
		var words scanner.Scanner
		words.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
		for _, kind, word := words.Scan(); kind != token.EOF; _, kind, word = words.Scan() {
			text, _ := strconv.Unquote(word)
			if !strings.ContainsAny(text, "([") || seen[text] || message.MatchString(text) || strings.Contains(text, "self") {
				continue
			}
			seen[text] = true
			if told := o.ask(text); !foreign.MatchString(fmt.Sprint(told["refused"])) {
				tell(told)
			}
		}
	}
}
