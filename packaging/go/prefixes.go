// The prefixes of a subscription, and whether the mesh knows them.

package zmesh

import (
	"fmt"
	"sort"
	"strings"
)

// A claim is a prefix that the nodes get. It covers the longer prefixes of its subscription.
type claim struct {
	prefix string
	// The permitted parts of the prefix, until they are ready.
	awaited map[string]bool
	isReady bool
}

// isSystem recognizes the topics of a node itself. Other nodes never learn of their subscriptions.
func isSystem(prefix string) bool { return strings.HasPrefix(prefix, "$zmesh.") }

func covers(prefix, other string) bool {
	return strings.HasPrefix(other, prefix) && isSystem(prefix) == isSystem(other)
}

func distinct(prefixes []string) (unique []string) {
	seen := map[string]bool{}
	for _, prefix := range prefixes {
		if !seen[prefix] {
			unique, seen[prefix] = append(unique, prefix), true
		}
	}
	return unique
}

// claimsOf puts the system topics first, so that the readiness of the others also holds for them.
func claimsOf(prefixes []string) claims {
	sorted := append([]string(nil), prefixes...)
	sort.Slice(sorted, func(i, j int) bool { return precedes(sorted[i], sorted[j]) })
	var all claims
	for _, prefix := range sorted {
		if len(all) == 0 || !covers(all[len(all)-1].prefix, prefix) {
			all = append(all, &claim{prefix: prefix})
		}
	}
	return all
}

func precedes(prefix, other string) bool {
	if isSystem(prefix) != isSystem(other) {
		return isSystem(prefix)
	}
	return prefix < other
}

// claims are sorted, and never empty.
type claims []*claim

// find returns the claim that covers a prefix, or nil.
func (c claims) find(prefix string) *claim {
	after := sort.Search(len(c), func(i int) bool { return precedes(prefix, c[i].prefix) })
	if after == 0 || !covers(c[after-1].prefix, prefix) {
		return nil
	}
	return c[after-1]
}

func (c claims) areAllSystem() bool { return isSystem(c[len(c)-1].prefix) }

// areReady begins at the end, because the nodes confirm in order.
func (c claims) areReady() bool {
	for i := len(c) - 1; i >= 0 && !isSystem(c[i].prefix); i-- {
		if !c[i].isReady {
			return false
		}
	}
	return !c.areAllSystem()
}

func (c claims) reset() {
	for _, it := range c {
		it.isReady = false
	}
}

func (in *inbox) title() string { return strings.Trim(fmt.Sprintf("%q", in.prefixes), "[]") }
