package main

import "github.com/ha-dispatcher/ha-dispatcher/raftstore"

// These editions need the library of 0.7.0 or later.
func init() {
	for name, format := range map[string]uint32{"format1": 1, "format2": 2} {
		editions[name] = func(cfg raftstore.Config) {
			cfg.DataFormat = format
			serve(cfg, (*Counter).apply, answerAboutFormats)
		}
	}
}

func answerAboutFormats(node *raftstore.Replicated[Counter, command, int], verb string) (any, error) {
	st := node.Status()
	switch last := len(st.Members) - 1; verb {
	case "format":
		return []any{st.DataFormat, st.DataFormatWaiting}, nil
	case "problem":
		return st.Members[last].Problem, nil
	case "join":
		return "joined", node.Join(ctx, raftstore.Peer{ID: st.Members[last].ID, Addr: st.Members[last].Addr}, true)
	}
	return answer(node, verb)
}
