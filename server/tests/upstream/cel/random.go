// Generates random expressions from the signatures of all functions. Most are well-typed.
package main

import (
	"fmt"
	"maps"
	"math/rand"
	"regexp"
	"slices"
	"strings"

	"github.com/google/cel-go/cel"
	declared "k8s.io/apiserver/pkg/cel"
)

// generator holds expression templates by type. In them, <<type>> stands for a subexpression, and <<x type:type>> for one that
// may use the variable x.
type generator struct {
	random        *rand.Rand
	leaves, calls map[string][]string
}

var placeholder = regexp.MustCompile(`<<(?:(\w) ([^:>]*):)?([^<>]*)>>`)

func newGenerator(o *oracle, seed int64) *generator {
	g := &generator{rand.New(rand.NewSource(seed)), map[string][]string{}, map[string][]string{}}
	for _, text := range strings.Fields(`true false 0 1 2 -1 7 9223372036854775807 0u 3u 0.0 1.5 -2e10 '' 'a' 'a,b' 'Äb' '10' '1.5Gi' '1.2.3'
		'10.0.0.1' '10.0.0.0/8' '[a-c]+' '90m' 'Asia/Tokyo' 'https://a:1/b?c=d' b'' b'ab' duration('90m') timestamp('2026-01-02T03:04:05.6+01:00')
		ip('::1') ip('10.1.2.3') cidr('10.1.0.0/8') url('http://[::1]:80/a%20b?c=d') quantity('1k') quantity('100m') semver('1.2.3-a')
		format.dns1123Label() [1,2] ['b','a'] [1.5] [2u] [true] [b'a'] {'a':1} {'a':'b'} {1:1} {1:'a'} optional.of(1) optional.of('a') dyn(1) dyn('a')`) {
		typ := o.evaluate(text)["type"].(string)
		g.leaves[typ] = append(g.leaves[typ], text)
	}
	g.fields("self", o.self)
	for _, a := range []string{"int", "string"} {
		for _, b := range []string{"int", "string"} {
			g.functions(o.env, a, b)
			for _, row := range [][2]string{
				{"bool", "<<list(A)>>.all(x, <<x A:bool>>)"}, {"bool", "<<list(A)>>.exists(i, y, <<y A:bool>>)"},
				{"bool", "<<map(A, B)>>.exists_one(x, <<x A:bool>>)"}, {"list(B)", "<<list(A)>>.map(x, <<x A:B>>)"},
				{"list(A)", "<<list(A)>>.filter(y, <<y A:bool>>)"}, {"list(A)", "<<list(A)>>.sortBy(x, <<x A:B>>)"},
				{"list(B)", "<<list(A)>>.transformList(i, x, <<i int:bool>>, <<x A:B>>)"}, {"list(A)", "[<<A>>, ?<<optional_type(A)>>]"},
				{"map(A, B)", "<<map(A, B)>>.transformMap(k, y, <<y B:B>>)"}, {"map(A, B)", "{<<A>>: <<B>>}"},
				{"map(A, B)", "<<list(A)>>.transformMapEntry(i, x, {x: <<B>>})"}, {"A", "<<map(string, A)>>.a"},
				{"optional_type(B)", "<<optional_type(A)>>.optMap(x, <<x A:B>>)"}, {"string", "'%s and %s'.format([<<A>>, <<list(B)>>])"},
			} {
				fill := func(text string) string {
					return regexp.MustCompile(`\bB\b`).ReplaceAllString(regexp.MustCompile(`\bA\b`).ReplaceAllString(text, a), b)
				}
				g.calls[fill(row[0])] = append(g.calls[fill(row[0])], fill(row[1]))
			}
		}
	}
	return g
}

func (g *generator) fields(path string, typ *declared.DeclType) {
	name := cel.FormatCELType(typ.CelType())
	g.leaves[name] = append(g.leaves[name], path, path)
	if typ.IsList() {
		g.fields(path+"[0]", typ.ElemType)
	}
	for _, field := range slices.Sorted(maps.Keys(typ.Fields)) {
		g.fields(path+"."+field, typ.Fields[field].Type)
		optional := "optional_type(" + cel.FormatCELType(typ.Fields[field].Type.CelType()) + ")"
		g.leaves[optional] = append(g.leaves[optional], path+".?"+field)
		g.leaves["bool"] = append(g.leaves["bool"], "has("+path+"."+field+")")
	}
}

func (g *generator) functions(env *cel.Env, a, b string) {
	typed := func(typ *cel.Type) string {
		return regexp.MustCompile(`\b[BV]\b`).ReplaceAllString(regexp.MustCompile(`\b[ATK]\b`).ReplaceAllString(cel.FormatCELType(typ), a), b)
	}
	all := env.Functions()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if regexp.MustCompile(`.@|^@[ns]|^__|^_?in_?$|\?\.`).MatchString(name) {
			continue
		}
		for _, overload := range all[name].OverloadDecls() {
			var placeholders []string
			var values []any
			isPossible := true
			for _, typ := range overload.ArgTypes() {
				placeholders, values = append(placeholders, "<<"+typed(typ)+">>"), append(values, "<<"+typed(typ)+">>")
				isPossible = isPossible && g.leaves[typed(typ)] != nil
			}
			text := name + "(" + strings.Join(placeholders, ", ") + ")"
			if operator := strings.NewReplacer("@in", "%s in %s", "%", "%%", "_", " %s ").Replace(name); operator != name {
				text = "(" + fmt.Sprintf(strings.TrimSpace(operator), values...) + ")"
			} else if overload.IsMemberFunction() {
				text = placeholders[0] + "." + name + "(" + strings.Join(placeholders[1:], ", ") + ")"
			}
			if typ := typed(overload.ResultType()); isPossible && !slices.Contains(g.calls[typ], text) {
				g.calls[typ] = append(g.calls[typ], text)
			}
		}
	}
}

func (g *generator) pick(texts []string) string {
	return texts[g.random.Intn(len(texts))]
}

func (g *generator) any() string {
	typ := g.pick([]string{"bool", "bool", "bool", "int", "string", g.pick(slices.Sorted(maps.Keys(g.calls)))})
	return g.fill(g.pick(g.calls[typ]), g.random.Intn(3), map[string]string{})
}

// fill expands the placeholders of a template. outer maps each type to the variable in scope.
func (g *generator) fill(text string, depth int, outer map[string]string) string {
	return placeholder.ReplaceAllStringFunc(text, func(found string) string {
		parts, variables := placeholder.FindStringSubmatch(found), maps.Clone(outer)
		variables[parts[2]] = parts[1]
		typ := parts[3]
		if g.random.Intn(60) == 0 {
			typ = g.pick([]string{"dyn", "int", "list(string)"})
		}
		if (depth > 0 || parts[1] != "") && g.calls[typ] != nil && g.random.Intn(4) > 0 {
			return g.fill(g.pick(g.calls[typ]), depth-1, variables)
		} else if variables[typ] != "" && g.random.Intn(3) > 0 {
			return variables[typ]
		}
		return g.pick(g.leaves[typ])
	})
}
