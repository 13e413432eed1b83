// Starts control planes with envtest, all at once, and reports when they were ready and how much memory they use.
//
// usage: KUBEBUILDER_ASSETS=DIRECTORY startup COUNT
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// childrenRSS returns the resident memory of all child processes in MiB. Shared pages count for each of them.
func childrenRSS() (total int) {
	pattern := regexp.MustCompile(fmt.Sprintf(`(?s)PPid:\s+%d\n.*VmRSS:\s+(\d+)`, os.Getpid()))
	for _, path := range must(filepath.Glob("/proc/[0-9]*/status")) {
		status, _ := os.ReadFile(path)
		if match := pattern.FindSubmatch(status); match != nil {
			total += must(strconv.Atoi(string(match[1])))
		}
	}
	return total / 1024
}

func main() {
	environments := make([]envtest.Environment, must(strconv.Atoi(os.Args[1])))
	started := time.Now()
	var group sync.WaitGroup
	for index := range environments {
		group.Go(func() {
			client := kubernetes.NewForConfigOrDie(must(environments[index].Start()))
			configMap := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "first"}}
			must(client.CoreV1().ConfigMaps("default").Create(context.Background(), configMap, metav1.CreateOptions{}))
		})
	}
	group.Wait()
	ready, memory := time.Since(started), childrenRSS()
	started = time.Now()
	for index := range environments {
		must(0, environments[index].Stop())
	}
	fmt.Printf("%d ready in %.2f s with %d MiB, stopped in %.2f s\n", len(environments), ready.Seconds(), memory, time.Since(started).Seconds())
}
