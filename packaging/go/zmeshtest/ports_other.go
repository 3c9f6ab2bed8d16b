// Only Linux lets a node bind a port that another socket reserves.

//go:build !linux

package zmeshtest

type reservation struct{}

func (*reservation) take(map[string]string) {}
func (*reservation) release()               {}
