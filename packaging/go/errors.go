// The errors of the client and of the mesh.

package zmesh

import (
	"context"
	"fmt"
	"strings"
)

// The kinds of errors, for [errors.Is].
var (
	// ErrBadRequest means that the message is invalid, or over the limits of the node.
	ErrBadRequest error = &Error{Code: "bad_request"}
	// ErrDenied means that the client lacks the permission.
	ErrDenied error = &Error{Code: "denied"}
	// ErrBusy means that a limit is reached, or that the node is about to stop.
	ErrBusy error = &Error{Code: "busy"}
	// ErrNoWorker means that the service has no worker.
	ErrNoWorker error = &Error{Code: "no_worker"}
	// ErrWorkerLost means that the worker was lost. It may have executed the request.
	ErrWorkerLost error = &Error{Code: "worker_lost"}
	// ErrFailed means that the worker has reported a failure, whose reason is the error's Text.
	ErrFailed error = &Error{Code: "failed"}
	// ErrTimeout means that no answer has arrived in time. The operation may still take effect.
	ErrTimeout error = &Error{Code: "timeout"}
	// ErrNodeLost means that the connection has ended. The operation may have taken effect.
	ErrNodeLost error = &Error{Code: "node_lost"}
	// ErrWrongKey means that the nodes refuse the client's keys, or need a key.
	ErrWrongKey error = &Error{Code: "wrong_key"}
	// ErrBadOption means that an address, a name or a key is invalid.
	ErrBadOption error = &Error{Code: "bad_option"}
	// ErrNoValue means that the topic has no last value.
	ErrNoValue error = &Error{Code: "no_value"}
	// ErrClosed means that the client, subscription, watcher or follower has ended.
	ErrClosed error = &Error{Code: "closed"}
)

// An Error has the details of a failure. Get it with [errors.As].
type Error struct {
	// Code is the kind of the error, such as "no_worker".
	Code string
	// Text is the explanation for people.
	Text string
	// RequestID identifies a failed call for `zmesh trace --request`. It can be empty.
	RequestID string

	cause error
}

func (e *Error) Error() string {
	if e.Text == "" {
		return "zmesh: " + e.Code
	}
	return "zmesh: " + e.Code + ": " + e.Text
}

// Is reports whether the target is an Error with the same code.
func (e *Error) Is(target error) bool {
	other, ok := target.(*Error)
	return ok && other.Code == e.Code
}

// Unwrap returns the cause, such as [context.DeadlineExceeded], or nil.
func (e *Error) Unwrap() error { return e.cause }

func newError(kind error, format string, arguments ...any) *Error {
	return &Error{Code: kind.(*Error).Code, Text: fmt.Sprintf(format, arguments...)}
}

// expired returns a copy that also matches context.DeadlineExceeded.
func (e Error) expired() *Error {
	e.cause = context.DeadlineExceeded
	return &e
}

// textOf returns the text of an error without its kind.
func textOf(err error) string {
	if own, ok := err.(*Error); ok && own.Text != "" {
		return own.Text
	}
	return err.Error()
}

func counted(count int, noun string) string {
	if count == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", count, noun)
}

// parseError reads the code and the text after the first frame.
func parseError(message Body) *Error {
	const marker = " (request "
	err := &Error{Code: string(message.Frame(1)), Text: string(message.Frame(2))}
	if at := strings.LastIndex(err.Text, marker); at >= 0 && strings.HasSuffix(err.Text, ")") {
		err.Text, err.RequestID = err.Text[:at], err.Text[at+len(marker):len(err.Text)-1]
	}
	return err
}
