package zmesh

import (
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"runtime/debug"
	"strconv"
	"strings"
)

var programProperties = []string{"X-Program", "X-Library", "X-Pid"}

// describe returns the properties with which nodes show operators who is connected. Without a
// name, the program has that of its executable.
func describe(name string) map[string]string {
	if name == "" && len(os.Args) > 0 {
		name = filepath.Base(os.Args[0])
	}
	return map[string]string{
		"X-Program": name,
		"X-Library": library(),
		"X-Pid":     strconv.Itoa(os.Getpid()),
	}
}

// library returns the name of this module, with its version if the build knows it.
func library() string {
	const name = "zmesh-go"
	own := reflect.TypeFor[options]().PkgPath()
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, module := range info.Deps {
			if module.Path == own {
				return name + " " + strings.TrimPrefix(module.Version, "v")
			}
		}
	}
	return name
}

// properties returns those of a new socket of this type.
func (c *Client) properties(socketType string) map[string]string {
	all := map[string]string{"Socket-Type": socketType}
	maps.Copy(all, c.program)
	return all
}
