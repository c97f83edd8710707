// Package liveness watches the other members of a cluster.
//
// Each node's Monitor keeps an otherwise idle connection to every other member. The connection shows who is there,
// because it starts with a Hello. It shows whether the member responds, because it carries periodic echoes. And it
// shows when the member's process dies, because the kernel then closes it at once. The Monitor also polls each member
// for its log position and its leader eligibility, and collects all of that in a Member. DESIGN.md explains the crash
// detector.
package liveness
