#!/usr/bin/env bash
# Compiles third-party test suites that use envtest, unmodified. Each binary is named `suite.test`, and lies in the
# directory of its package, where `go test` would run it.
#
# usage: server/tests/e2e/envtest/build.sh DIRECTORY
set -euo pipefail
here=$(realpath "$(dirname "$0")")
mkdir -p "$1" && cd "$1"
export CGO_ENABLED=0

controller_runtime=sigs.k8s.io/controller-runtime@v0.25.3
jobset=sigs.k8s.io/jobset@v0.12.0
kubebuilder=sigs.k8s.io/kubebuilder/v4@v4.16.0

# fetch MODULE DIRECTORY
fetch() { cp -r --no-preserve=mode "$(go mod download -json "$1" | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')" "$2"; }

# compile DIRECTORY PACKAGE..
compile() {
  for package in "${@:2}"; do
    echo "Compiling $1/$package"
    go -C "$1/$package" test -c -trimpath -vet=off -ldflags '-s -w' -o suite.test
  done
}

fetch $controller_runtime controller-runtime
compile controller-runtime pkg/{builder,cache,client,controller,controller/controllerutil,envtest,manager,webhook}
cp "$here/startup.go" controller-runtime/examples/
go -C controller-runtime build -trimpath -o ../startup examples/startup.go

fetch $jobset jobset
compile jobset test/integration/{controller,webhook}

GOBIN=$PWD/.bin go install -trimpath $kubebuilder
mkdir kubebuilder
(
  cd kubebuilder
  export GOFLAGS="${GOFLAGS:-} -trimpath"
  kind=(--group webapp --version v1 --kind Guestbook)
  ../.bin/kubebuilder init --domain example.com --repo example.com/guestbook
  ../.bin/kubebuilder create api "${kind[@]}" --resource --controller
  ../.bin/kubebuilder create webhook "${kind[@]}" --defaulting --programmatic-validation
  make manifests
)
compile kubebuilder internal/{controller,webhook/v1}
rm -r .bin kubebuilder/bin
