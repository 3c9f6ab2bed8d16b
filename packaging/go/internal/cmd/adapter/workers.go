// The operations that run and stop handlers.

package main

import (
	"context"
	"errors"
	"strings"
	"time"

	"zmesh"
)

func (o operation) serve(ctx context.Context) error {
	options := zmesh.ServeOptions{Concurrency: o.count("concurrency", 1)}
	options.CancelAtDeadline = o.keys["cancels"] != ""
	handler := func(ctx context.Context, request zmesh.Body) (zmesh.Body, error) {
		if deadline, ok := zmesh.Deadline(ctx); ok {
			o.tell("deadline", time.Until(deadline).Seconds())
		} else {
			o.tell("deadline", "none")
		}
		return o.handle(ctx, request, 1)
	}
	return o.client.ServeWith(ctx, o.name, options, handler)
}

func (o operation) work(ctx context.Context) error {
	handler := func(ctx context.Context, task zmesh.Task) error {
		o.tell("delivery", task.Delivery)
		_, err := o.handle(ctx, task.Body, task.Delivery)
		return err
	}
	if name, ok := o.keys["group"]; ok {
		group := zmesh.Group{Name: name, Prefixes: strings.Split(o.name, ",")}
		group.Sticky = o.keys["sticky"] != ""
		return o.client.WorkGroup(ctx, group, o.count("concurrency", 1), handler)
	}
	return o.client.Work(ctx, o.name, o.count("concurrency", 1), handler)
}

func (o operation) handle(ctx context.Context, input zmesh.Body, delivery int) (zmesh.Body, error) {
	body := last(input)
	if o.tell("begin", body); strings.HasPrefix(body, "hold") {
		if err := awaitGate(ctx); err != nil {
			o.tell("cancelled", body)
			return nil, err
		}
	} else if body == "fail" || body == "flaky" && delivery == 1 {
		return nil, errors.New("as the body asks")
	}
	if o.tell("end", body); body == "large" {
		body = strings.Repeat("x", 2_000_000)
	}
	return zmesh.Text(body), nil
}

// shutDown is a stop with a grace period. A stop without one has cancelled the workers' context.
func (o operation) shutDown(ctx context.Context) error {
	if o.keys["grace"] == "" {
		return nil
	}
	grace, cancel := context.WithTimeout(ctx, o.seconds("grace"))
	defer cancel()
	return o.client.Shutdown(grace)
}
