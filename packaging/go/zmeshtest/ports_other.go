//go:build !linux

// Other systems do not let a node listen on a reserved port, so the node chooses its ports.

package zmeshtest

type reservation struct{}

func (*reservation) take() int { return 0 }

func (*reservation) release() {}
