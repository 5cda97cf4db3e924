// Command apimachinery gives tests the reference results of the Go packages that kube-apiserver itself uses. It reads
// one JSON request per line, and writes one JSON response per line, in the same order:
//
//	{"method":"quantity","params":{"text":"0.5Gi"}}    {"result":{"text":"512Mi", …}}
//	{"method":"quantity","params":{"text":"half"}}     {"error":{"message":"quantities must match …"}}
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

type request struct {
	Method string          `json:"method"`
	Params json.RawMessage `json:"params"`
}

type response struct {
	Result any      `json:"result,omitempty"`
	Error  *refusal `json:"error,omitempty"`
}

// refusal is an error response. Status is set only if kube-apiserver would respond with exactly that Status.
type refusal struct {
	Message string         `json:"message"`
	Status  *metav1.Status `json:"status,omitempty"`
}

type method func(params json.RawMessage) (any, error)

var methods = map[string]method{
	"quantity":            typed(quantity),
	"combineQuantities":   typed(combineQuantities),
	"strategicMergePatch": typed(strategicMergePatch),
	"twoWayMergePatch":    typed(twoWayMergePatch),
	"threeWayMergePatch":  typed(threeWayMergePatch),
	"encodeProtobuf":      typed(encodeProtobuf),
	"decodeProtobuf":      typed(decodeProtobuf),
	"apply":               typed(apply),
	"update":              typed(update),
}

func typed[Params, Result any](answer func(Params) (Result, error)) method {
	return func(given json.RawMessage) (any, error) {
		var params Params
		decoder := json.NewDecoder(bytes.NewReader(given))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&params); err != nil {
			return nil, fmt.Errorf("params: %w", err)
		}
		return answer(params)
	}
}

func call(line []byte) (result any, err error) {
	// Some hostile patches make apimachinery panic. kube-apiserver also recovers from such a panic, and responds with 500.
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	var asked request
	if err := json.Unmarshal(line, &asked); err != nil {
		return nil, err
	}
	answer, known := methods[asked.Method]
	if !known {
		return nil, fmt.Errorf("no method %q", asked.Method)
	}
	return answer(asked.Params)
}

func respond(line []byte) response {
	result, err := call(line)
	if err == nil {
		return response{Result: result}
	}
	refused := &refusal{Message: err.Error()}
	if status := apierrors.APIStatus(nil); errors.As(err, &status) {
		told := status.Status()
		refused.Status = &told
	}
	return response{Error: refused}
}

func main() {
	input, output := bufio.NewReader(os.Stdin), bufio.NewWriter(os.Stdout)
	answers := json.NewEncoder(output)
	answers.SetEscapeHTML(false)
	for {
		line, err := input.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			log.Fatal(err)
		}
		if err := answers.Encode(respond(line)); err != nil {
			log.Fatal(err)
		}
		// The output is flushed only when no more input is buffered, so that a batch of requests gets its responses in one
		// batch.
		if input.Buffered() > 0 {
			continue
		}
		if err := output.Flush(); err != nil {
			log.Fatal(err)
		}
	}
}
