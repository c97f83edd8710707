// Package liveness watches the other members. Every node keeps an idle connection to each of them. It shows who is
// there (hello), whether it responds (periodic echoes), and when its process dies, because the kernel then closes
// the connection at once. DESIGN.md explains the crash detector.
package liveness
