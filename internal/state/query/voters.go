package query

import "github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"

// Voters counts the voting members, the healthy ones among them, and how many more can fail without the loss of
// the majority.
func Voters(members []api.ClusterNode) (voters, healthy, canLose int) {
	for _, m := range members {
		if m.Voter {
			voters++
			if m.Healthy {
				healthy++
			}
		}
	}
	return voters, healthy, max(healthy-(voters/2+1), 0)
}
