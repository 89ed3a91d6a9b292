package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strings"
)

// The mutation operators. CONTRIBUTING.md describes them.
const (
	opOperand  = "operand"
	opForce    = "force"
	opNegate   = "negate"
	opBoundary = "boundary"
	opCall     = "call"
	opAssign   = "assign"
)

var operators = []string{opOperand, opForce, opNegate, opBoundary, opCall, opAssign}

// boundaries has, for each comparison, its function in package probe and the comparison of its mutant.
var boundaries = map[token.Token]struct{ probe, mutated string }{
	token.LSS: {"Less", "<="},
	token.LEQ: {"AtMost", "<"},
	token.GTR: {"Greater", ">="},
	token.GEQ: {"AtLeast", ">"},
}

// instrumenter puts probes into one file. It edits the text, so all code stays on its line.
type instrumenter struct {
	file          *token.File
	source        []byte
	before, after map[token.Pos]string // text to insert where a node starts, and where it ends
	commas        map[token.Pos]int    // the lengths of the comparison operators that become commas
	function      string               // the function being visited
	repeats       map[identity]int
	mutants       []*mutant
}

// instrument returns the source with a probe for each of its mutants, and appends those to mutants.
// It mutates only the bodies of functions, and no generated code.
func instrument(path string, source []byte, mutants []*mutant) ([]byte, []*mutant, error) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, path, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil || ast.IsGenerated(f) {
		return source, mutants, err
	}
	in := instrumenter{
		file: fset.File(f.Pos()), source: source, mutants: mutants, repeats: map[identity]int{},
		before: map[token.Pos]string{}, after: map[token.Pos]string{}, commas: map[token.Pos]int{},
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ValueSpec: // a table of functions
			in.function = n.Names[0].Name
		case *ast.FuncDecl:
			in.function = n.Name.Name
			if n.Recv != nil {
				in.function = strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*") + "." + n.Name.Name
			}
		case *ast.BlockStmt:
			ast.Inspect(n, in.visit)
			return false
		}
		return true
	})
	if len(in.mutants) > len(mutants) {
		in.after[f.Name.End()] = `; import _probe "mezzo/test/tools/mutate/probe"`
	}
	return in.edited(), in.mutants, nil
}

func (in *instrumenter) visit(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.GenDecl:
		return n.Tok != token.CONST
	case *ast.BlockStmt:
		in.statements(n.List)
	case *ast.CaseClause:
		in.statements(n.Body)
	case *ast.CommClause:
		in.statements(n.Body)
	case *ast.IfStmt:
		in.condition(n.Cond)
	case *ast.SwitchStmt:
		if n.Tag != nil {
			break
		}
		for _, clause := range n.Body.List {
			for _, e := range clause.(*ast.CaseClause).List {
				in.condition(e)
			}
		}
	case *ast.BinaryExpr:
		in.operands(n)
		in.boundary(n)
	}
	return true
}

func (in *instrumenter) statements(list []ast.Stmt) {
	for _, s := range list {
		if operator := removal(s); operator != "" {
			in.add(s, operator, "removed", "if _probe.Choose(%d, false, true) { ", " }")
		}
	}
}

// removal returns the operator that removes a statement, or "" if the statement stays.
func removal(s ast.Stmt) string {
	switch s := s.(type) {
	case *ast.ExprStmt:
		// A function that ends with a panic does not compile without it.
		if call, ok := s.X.(*ast.CallExpr); ok && types.ExprString(call.Fun) != "panic" {
			return opCall
		}
	case *ast.DeferStmt:
		return opCall
	case *ast.IncDecStmt:
		return opAssign
	case *ast.AssignStmt:
		if s.Tok != token.DEFINE {
			return opAssign
		}
	}
	return ""
}

func (in *instrumenter) condition(e ast.Expr) {
	in.add(e, opNegate, "negated", "_probe.Negate(%d, ", ")")
	in.force(e, opForce, "true")
	in.force(e, opForce, "false")
}

// operands disables each operand of && or ||. The chain a && b && c has three operands.
func (in *instrumenter) operands(e *ast.BinaryExpr) {
	if e.Op != token.LAND && e.Op != token.LOR {
		return
	}
	for _, operand := range []ast.Expr{e.X, e.Y} {
		if chain, ok := operand.(*ast.BinaryExpr); !ok || chain.Op != e.Op {
			in.force(operand, opOperand, fmt.Sprint(e.Op == token.LAND))
		}
	}
}

// force replaces the value of an expression. The mutant still evaluates it, so its side effects stay.
func (in *instrumenter) force(e ast.Expr, operator, value string) {
	in.add(e, operator, value, "_probe.Choose(%d, "+value+", ", ")")
}

func (in *instrumenter) boundary(e *ast.BinaryExpr) {
	if b, ok := boundaries[e.Op]; ok {
		in.add(e, opBoundary, b.mutated, "_probe."+b.probe+"(%d, ", ")")
		in.commas[e.OpPos] = len(e.Op.String())
	}
}

// add creates a mutant, and puts n between prefix and suffix, inside all earlier probes. The prefix is a format for the ID.
func (in *instrumenter) add(n ast.Node, operator, result, prefix, suffix string) {
	words := bytes.Fields(in.source[in.file.Offset(n.Pos()):in.file.Offset(n.End())])
	change := fmt.Sprintf("%.160s → %s", bytes.Join(words, []byte(" ")), result)
	m := &mutant{
		identity: identity{in.file.Name(), in.function, operator, change},
		id:       len(in.mutants) + 1, line: in.file.Line(n.Pos()), outcome: untried,
	}
	in.repeats[m.identity]++
	if count := in.repeats[m.identity]; count > 1 {
		m.change += fmt.Sprintf(" #%d", count)
	}
	in.mutants = append(in.mutants, m)
	in.before[n.Pos()] += fmt.Sprintf(prefix, m.id)
	in.after[n.End()] = suffix + in.after[n.End()]
}

func (in *instrumenter) edited() []byte {
	var out []byte
	for i := 0; i < len(in.source); i++ {
		pos := in.file.Pos(i)
		out = append(out, in.after[pos]+in.before[pos]...)
		if length := in.commas[pos]; length > 0 {
			out = append(out, ',')
			i += length - 1
		} else {
			out = append(out, in.source[i])
		}
	}
	return out
}
