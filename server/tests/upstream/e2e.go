//go:build tools

// Keeps the dependencies of the conformance suite in go.mod.
package tools

import _ "k8s.io/kubernetes/test/e2e"
