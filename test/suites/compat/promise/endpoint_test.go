package promise

import (
	"go/ast"
	"go/types"
	"strings"
)

// declaration returns the call of endpoint.Get, Post or Delete in an expression, or in the value of a variable that it names.
func (s *tree) declaration(e ast.Node) *ast.CallExpr {
	for n := range ast.Preorder(e) {
		if call, ok := n.(*ast.CallExpr); ok && s.method(call) != "" {
			return call
		}
		if v, ok := s.object(n).(*types.Var); ok && v.Kind() == types.PackageVar && len(s.flows[v]) == 1 {
			return s.declaration(s.flows[v][0].from)
		}
	}
	return nil
}

// method returns the method of the endpoint that a call declares, or "" if it declares none.
func (s *tree) method(call *ast.CallExpr) string {
	f := call.Fun
	if list, ok := f.(*ast.IndexListExpr); ok {
		f = list.X
	}
	return map[string]string{"endpoint.Get": "GET", "endpoint.Post": "POST", "endpoint.Delete": "DELETE"}[s.name(f)]
}

// endpoint records a call of member.Handle or one of its variants. The endpoint's types are those of the bodies.
func (s *tree) endpoint(call *ast.CallExpr) {
	d := s.declaration(call.Args[1])
	if d == nil { // one variant calls another
		return
	}
	route := s.method(d) + " " + s.text(d.Args[0]) + ": "
	s.handler(route, s.reach(call))
	bodies := s.TypeOf(d).(*types.Named).TypeArgs()
	s.shape(route+"request", bodies.At(0), nil)
	s.shape(route+"response", bodies.At(1), nil)
}

// forwarded records the routes that a call of wire.NewRoute makes for the endpoints with the mode Forwarded.
func (s *tree) forwarded(call *ast.CallExpr) {
	if path, ok := call.Args[1].(*ast.CallExpr); !ok || s.name(path.Fun) != "endpoint.PathOn" {
		return
	}
	for file := range s.files {
		for n := range ast.Preorder(file) {
			if d, ok := n.(*ast.CallExpr); ok && s.method(d) != "" && s.name(d.Args[2]) == "endpoint.Forwarded" {
				s.handler(s.method(d)+" /mesh/nodes/*"+strings.TrimPrefix(s.text(d.Args[0]), "/mesh")+": ", s.reach(call))
			}
		}
	}
}
