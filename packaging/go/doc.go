// Package zmesh is the Go client of the zmesh message mesh. It needs neither cgo nor libzmq.
//
//	client, err := zmesh.Connect(ctx, "10.0.0.5,10.0.0.6", zmesh.WithServerKeyFile("mesh.key"))
//	if err != nil {
//		return err
//	}
//	defer client.Close()
//	return client.Push(ctx, "thumbs", []byte("cat.jpg"))
//
// # Patterns
//
//   - Publish/subscribe: [Client.Publish], [Client.PublishUnacked] and [Client.Subscribe].
//   - Request/reply: [Client.Call], [Client.Serve] and [Client.ServeWith].
//   - Work queues and groups: [Client.Push], [Client.Work] and [Client.WorkGroup].
//   - Last values and histories: [Client.Value], [Client.Watch] and [Client.Follow].
//
// # Contexts and errors
//
// An operation ends with its context. If the context has no deadline, the client's timeout applies,
// except in workers and while a program waits for its next message. A message is sent whole or not
// at all, and its buffers can be reused as soon as the method returns.
//
// Test errors with [errors.Is], for example against [ErrNoWorker] or [context.Canceled].
//
// # Failover
//
// The client uses one of its nodes, and moves when that node stops, fails, or is silent for 4 s.
// Acked messages are resent without duplicates, running jobs go on, and subscriptions miss nothing
// while one of their connections stays. [Client.Status] says what the client can do at present.
//
// # The end of a program
//
// [Client.Shutdown] gives the running jobs a grace period, and [Client.Close] cancels them at once.
// Both wait for the messages that were sent before, and fail if some may be lost.
//
// All methods are safe for concurrent use. The package zmeshtest starts nodes for tests.
package zmesh
