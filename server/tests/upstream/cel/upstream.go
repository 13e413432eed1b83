// Hand-written expressions from upstream's tests.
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

var protoMessage = regexp.MustCompile(`TestAllTypes|Value\{|google\.protobuf\.(\w+ ?\{|Null)|cel\.expr\.|GlobalEnum`)

func files(module, pattern string) []string {
	dir := must(exec.Command("go", "list", "-m", "-f", "{{.Dir}}", module).Output())
	return must(filepath.Glob(filepath.Join(strings.TrimSpace(string(dir)), pattern)))
}

// conformance emits Google's conformance cases, each with whether it applies to Kubernetes, or why not.
func (o *oracle) conformance(emit func(result)) {
	for _, path := range files("cel.dev/expr", "tests/simple/testdata/*.textproto") {
		var file test.SimpleTestFile
		must(0, prototext.Unmarshal(must(os.ReadFile(path)), &file))
		for _, section := range file.Section {
			for _, testCase := range section.Test {
				res, status := o.classify(testCase)
				res["case"], res["standing"] = file.Name+"/"+section.Name+"/"+testCase.Name, status
				emit(res)
			}
		}
	}
}

func (o *oracle) classify(testCase *test.SimpleTest) (result, string) {
	if protoMessage.MatchString(testCase.Expr+fmt.Sprint(testCase.Bindings, testCase.TypeEnv)) || strings.Contains(fmt.Sprint(testCase.Bindings), "object_value") {
		return result{}, "it needs messages of protobuf"
	}
	if strings.Contains(testCase.Expr, "cel.i") {
		return result{}, "Kubernetes does not have the function"
	}
	text := testCase.Expr
	for _, name := range testCase.TypeEnv {
		value := testCase.Bindings[name.Name]
		if value == nil || strings.Contains(name.Name, ".") {
			return result{}, "it needs declarations of its own"
		}
		text = fmt.Sprintf("[%s].map(%s, %s)[0]", literal(value.GetValue()), name.Name, text)
	}
	res := o.evaluate(text)
	got, hasValue := res["value"]
	var wanted any = true
	for _, value := range []*expr.Value{testCase.GetValue(), testCase.GetTypedResult().GetResult()} {
		if value != nil {
			wanted = toJSON(must(cel.ProtoAsValue(o.env.CELTypeAdapter(), value)))
		}
	}
	mustFail := testCase.GetEvalError() != nil || testCase.GetAnyEvalErrors() != nil
	switch compileError := fmt.Sprint(res["refused"]); {
	case mustFail && !hasValue, !mustFail && hasValue && (testCase.CheckOnly || reflect.DeepEqual(got, wanted)):
		return res, "it applies"
	case strings.Contains(compileError, "undeclared reference"):
		return res, "Kubernetes does not have the function"
	case res["refused"] != nil:
		return res, "Kubernetes checks types and literals more strictly"
	}
	return res, "Kubernetes gives another result"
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

// upstreamCases emits all string literals in upstream's tests that are expressions without variables.
func (o *oracle) upstreamCases(emit func(result)) {
	paths := append(files("k8s.io/apiserver", "pkg/cel/library/*_test.go"), files("github.com/google/cel-go", "[ce][ehx]*/*_test.go")...)
	seen := map[string]bool{}
	foreign := regexp.MustCompile(`Syntax error|undeclared reference|undefined field`)
	for _, path := range append(paths, files("k8s.io/apiextensions-apiserver", "pkg/apiserver/schema/cel/*_test.go")...) {
		source := must(os.ReadFile(path))
		var lexer scanner.Scanner
		lexer.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
		for _, kind, lit := lexer.Scan(); kind != token.EOF; _, kind, lit = lexer.Scan() {
			text, _ := strconv.Unquote(lit)
			if !strings.ContainsAny(text, "([") || seen[text] || protoMessage.MatchString(text) || strings.Contains(text, "self") {
				continue
			}
			seen[text] = true
			if res := o.evaluate(text); !foreign.MatchString(fmt.Sprint(res["refused"])) {
				emit(res)
			}
		}
	}
}
