// Random expressions, made from the signatures of all functions. Most have the right types.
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

// A way to write a value of a type: text in which <<type>> stands for another expression, and <<x type:type>> for one that may
// use the variable x.
type maker struct {
	random        *rand.Rand
	leaves, calls map[string][]string
}

var hole = regexp.MustCompile(`<<(?:(\w) ([^:>]*):)?([^<>]*)>>`)

func newMaker(o *oracle, seed int64) *maker {
	m := &maker{rand.New(rand.NewSource(seed)), map[string][]string{}, map[string][]string{}}
	for _, text := range strings.Fields(`true false 0 1 2 -1 7 9223372036854775807 0u 3u 0.0 1.5 -2e10 '' 'a' 'a,b' 'Äb' '10' '1.5Gi' '1.2.3'
		'10.0.0.1' '10.0.0.0/8' '[a-c]+' '90m' 'Asia/Tokyo' 'https://a:1/b?c=d' b'' b'ab' duration('90m') timestamp('2026-01-02T03:04:05.6+01:00')
		ip('::1') ip('10.1.2.3') cidr('10.1.0.0/8') url('http://[::1]:80/a%20b?c=d') quantity('1k') quantity('100m') semver('1.2.3-a')
		format.dns1123Label() [1,2] ['b','a'] [1.5] [2u] [true] [b'a'] {'a':1} {'a':'b'} {1:1} {1:'a'} optional.of(1) optional.of('a') dyn(1) dyn('a')`) {
		of := o.ask(text)["type"].(string)
		m.leaves[of] = append(m.leaves[of], text)
	}
	m.fields("self", o.self)
	for _, a := range []string{"int", "string"} {
		for _, b := range []string{"int", "string"} {
			m.functions(o.env, a, b)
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
				m.calls[fill(row[0])] = append(m.calls[fill(row[0])], fill(row[1]))
			}
		}
	}
	return m
}

func (m *maker) fields(path string, of *declared.DeclType) {
	name := cel.FormatCELType(of.CelType())
	m.leaves[name] = append(m.leaves[name], path, path)
	if of.IsList() {
		m.fields(path+"[0]", of.ElemType)
	}
	for _, field := range slices.Sorted(maps.Keys(of.Fields)) {
		m.fields(path+"."+field, of.Fields[field].Type)
		optional := "optional_type(" + cel.FormatCELType(of.Fields[field].Type.CelType()) + ")"
		m.leaves[optional] = append(m.leaves[optional], path+".?"+field)
		m.leaves["bool"] = append(m.leaves["bool"], "has("+path+"."+field+")")
	}
}

func (m *maker) functions(env *cel.Env, a, b string) {
	typed := func(of *cel.Type) string {
		return regexp.MustCompile(`\b[BV]\b`).ReplaceAllString(regexp.MustCompile(`\b[ATK]\b`).ReplaceAllString(cel.FormatCELType(of), a), b)
	}
	all := env.Functions()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if regexp.MustCompile(`.@|^@[ns]|^__|^_?in_?$|\?\.`).MatchString(name) {
			continue
		}
		for _, overload := range all[name].OverloadDecls() {
			var holes []string
			var values []any
			isPossible := true
			for _, of := range overload.ArgTypes() {
				holes, values = append(holes, "<<"+typed(of)+">>"), append(values, "<<"+typed(of)+">>")
				isPossible = isPossible && m.leaves[typed(of)] != nil
			}
			text := name + "(" + strings.Join(holes, ", ") + ")"
			if operator := strings.NewReplacer("@in", "%s in %s", "%", "%%", "_", " %s ").Replace(name); operator != name {
				text = "(" + fmt.Sprintf(strings.TrimSpace(operator), values...) + ")"
			} else if overload.IsMemberFunction() {
				text = holes[0] + "." + name + "(" + strings.Join(holes[1:], ", ") + ")"
			}
			if of := typed(overload.ResultType()); isPossible && !slices.Contains(m.calls[of], text) {
				m.calls[of] = append(m.calls[of], text)
			}
		}
	}
}

func (m *maker) pick(texts []string) string {
	return texts[m.random.Intn(len(texts))]
}

func (m *maker) any() string {
	of := m.pick([]string{"bool", "bool", "bool", "int", "string", m.pick(slices.Sorted(maps.Keys(m.calls)))})
	return m.fill(m.pick(m.calls[of]), m.random.Intn(3), map[string]string{})
}

// Variables are by their types.
func (m *maker) fill(text string, depth int, outer map[string]string) string {
	return hole.ReplaceAllStringFunc(text, func(found string) string {
		parts, variables := hole.FindStringSubmatch(found), maps.Clone(outer)
		variables[parts[2]] = parts[1]
		of := parts[3]
		if m.random.Intn(60) == 0 {
			of = m.pick([]string{"dyn", "int", "list(string)"})
		}
		if (depth > 0 || parts[1] != "") && m.calls[of] != nil && m.random.Intn(4) > 0 {
			return m.fill(m.pick(m.calls[of]), depth-1, variables)
		} else if variables[of] != "" && m.random.Intn(3) > 0 {
			return variables[of]
		}
		return m.pick(m.leaves[of])
	})
}
