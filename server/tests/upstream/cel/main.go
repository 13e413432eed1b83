// Evaluates expressions with Kubernetes' CEL environment, and prints the results as JSON Lines for server/machinery/tests/cel.
//
// usage: cel SUBJECT SEED COUNT
//
// The expressions are Google's conformance cases, those in the tests of upstream's libraries, and COUNT random ones over the
// object in the file SUBJECT.
package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strconv"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	v1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	rules "k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel/model"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/apimachinery/pkg/util/yaml"
	declared "k8s.io/apiserver/pkg/cel"
	"k8s.io/apiserver/pkg/cel/environment"
)

type result = map[string]any

type oracle struct {
	base   *environment.EnvSet
	env    *cel.Env
	schema *schema.Structural
	self   *declared.DeclType
	value  ref.Val
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	var subject map[string]any
	var external v1.JSONSchemaProps
	var internal apiextensions.JSONSchemaProps
	must(0, yaml.Unmarshal(must(os.ReadFile(os.Args[1])), &subject))
	must(0, json.Unmarshal(must(json.Marshal(subject["schema"])), &external))
	must(0, v1.Convert_v1_JSONSchemaProps_To_apiextensions_JSONSchemaProps(&external, &internal, nil))
	o := oracle{base: environment.MustBaseEnvSet(version.MajorMinor(1, 36)), schema: must(schema.NewStructural(&internal))}
	o.self = model.SchemaDeclType(o.schema, false).MaybeAssignTypeName("selfType")
	o.value = rules.UnstructuredToVal(subject["self"], o.schema)
	o.env = must(o.base.Extend(environment.VersionedOptions{
		IntroducedVersion: version.MajorMinor(1, 0),
		EnvOptions:        []cel.EnvOption{cel.Variable("self", o.self.CelType())},
		DeclTypes:         []*declared.DeclType{o.self},
	})).NewExpressionsEnv()

	out := json.NewEncoder(os.Stdout)
	out.SetEscapeHTML(false)
	emit := func(item result) { must(0, out.Encode(item)) }
	o.conformance(emit)
	o.upstreamCases(emit)
	for _, text := range subject["expressions"].([]any) {
		emit(o.evaluate(text.(string)))
	}
	generator := newGenerator(&o, int64(must(strconv.Atoi(os.Args[2]))))
	for range must(strconv.Atoi(os.Args[3])) {
		emit(o.evaluate(generator.any()))
	}
}

var shortCircuits = regexp.MustCompile(`(?s)(\{[^}]*,[^}]*\}|transformMapEntry).*\.(all|exists)`)
var objectName = regexp.MustCompile(`selfType(\.[@\w]+)*`)

func (o *oracle) evaluate(text string) (res result) {
	// Upstream panics on a few expressions, such as [?dyn(1)].
	defer func() {
		if recover() != nil {
			res = result{}
		}
	}()
	res = result{"text": text}
	tree, issues := o.env.Compile(text)
	if issues.Err() != nil {
		res["refused"] = objectName.ReplaceAllString(issues.String(), "object")
		return res
	}
	program, err := o.env.Program(tree)
	if err != nil {
		res["refused"] = err.Error()
		return res
	}
	res["type"] = objectName.ReplaceAllString(cel.FormatCELType(tree.OutputType()), "object")
	// Only rules have cost estimates, and they must be of type bool. The wrapper around the expression costs 20.
	withRule := *o.schema
	withRule.XValidations = v1.ValidationRules{{Rule: "[" + text + "\n] == []"}}
	res["estimate"] = must(rules.Compile(&withRule, o.self, 1000000, o.base, rules.NewExpressionsEnvLoader()))[0].MaxCost
	value, details, err := program.Eval(map[string]any{"self": o.value})
	if err != nil {
		res["error"] = err.Error()
		return res
	}
	res["value"], res["cost"] = toJSON(value), *details.ActualCost()
	// Go's maps are unordered, so the cost of a loop that short-circuits is nondeterministic.
	if shortCircuits.MatchString(text) {
		delete(res, "cost")
	}
	return res
}

func stringify(value ref.Val) string {
	switch value.(type) {
	case types.String, types.Bool, types.Int, types.Uint, types.Double, types.Duration, types.Timestamp, *types.Type, declared.IP, declared.CIDR:
		return fmt.Sprint(value.ConvertToType(types.StringType).Value())
	}
	return value.Type().TypeName()
}

// toJSON converts a value to the form that Holdfast's Program::run returns.
func toJSON(value ref.Val) any {
	switch value := value.(type) {
	case types.Null:
		return nil
	case types.Bool, types.Int, types.String:
		return value.Value()
	case types.Bytes:
		return "bytes(" + base64.StdEncoding.EncodeToString(value) + ")"
	case *types.Optional:
		if value.HasValue() {
			return toJSON(value.GetValue())
		}
		return nil
	case traits.Lister:
		items := []any{}
		for each := value.Iterator(); each.HasNext() == types.True; {
			items = append(items, toJSON(each.Next()))
		}
		return items
	case traits.Mapper:
		entries := result{}
		for each := value.Iterator(); each.HasNext() == types.True; {
			key := each.Next()
			entries[stringify(key)] = toJSON(value.Get(key))
		}
		return entries
	}
	return value.Type().TypeName() + "(" + stringify(value) + ")"
}
