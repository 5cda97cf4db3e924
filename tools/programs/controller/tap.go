package main

import (
	"fmt"
	"os"
	"strings"
	"sync"

	"github.com/go-logr/logr/funcr"
	ctrl "sigs.k8s.io/controller-runtime"
)

type test struct {
	sentence string
	run      func() error
}

// keptLog collects the log output of the managers, which is printed only if a test fails. The log of a passing test is
// just noise, such as conflicts that were retried.
type keptLog struct {
	sync.Mutex
	strings.Builder
}

func (l *keptLog) add(prefix, line string) {
	l.Lock()
	defer l.Unlock()
	fmt.Fprintln(l, prefix, line)
}

// report runs the tests in order and prints their results. It exits the program at the first failure, because each test
// depends on the earlier ones.
func report(tests []test) {
	var log keptLog
	ctrl.SetLogger(funcr.New(log.add, funcr.Options{}))
	fmt.Printf("1..%d\n", len(tests))
	for number, test := range tests {
		if err := test.run(); err != nil {
			fmt.Printf("not ok %d - %s\n", number+1, test.sentence)
			log.Lock()
			fmt.Fprintf(os.Stderr, "%v\n%s", err, log.String())
			os.Exit(1)
		}
		fmt.Printf("ok %d - %s\n", number+1, test.sentence)
	}
}
