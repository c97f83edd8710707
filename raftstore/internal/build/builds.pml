/*
 * A model of the rules in DESIGN.md, for Spin. model_test.go runs it. To see how it fails without rule 5, in an empty directory:
 *
 *   spin -DWITHOUT=5 -a builds.pml && gcc -O1 -DBFS -o pan pan.c && ./pan; spin -DWITHOUT=5 -t builds.pml
 *
 * Raft is reduced to one committed log. While a majority runs, any running node may win an election at any time, so any of them may
 * take a leader's step. The two builds differ in every command, so a state is described by the build that applied each.
 * Only the number of commands is bounded: nodes may stop, crash, start with either build and take snapshots any number of times.
 *
 * Left out are release 0.8.0, states that cannot be copied, the recorded outcomes, and progress. A switch is one step, because
 * its final entry counts only if nothing lies between. A leader learns the states that the running nodes have at the log's end.
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#ifndef COMMANDS
#define COMMANDS 2
#endif
#define RULE(r) (WITHOUT != r)
#define me _pid
#define next ((me + 1) % 3)
#define previous ((me + 2) % 3)

typedef Replica {
  byte applied;            /* the number of commands */
  byte by;                 /* bit c is the build that applied command c */
  byte mark = COMMANDS     /* the first foreign command, or COMMANDS if the state is exact */
}

byte commands;             /* how many the log has */
byte inForceAt;            /* bit c is the build that was in force at command c */
bit inForce;

bool up[3] = true;
bit build[3];
Replica state[3];
Replica disk[3];           /* what the node gets from its snapshot, or from a later switch in the log */
bool missed[3];            /* its log lacks a command, so it may be sent a snapshot */
bool waits[3];             /* it has just started; see rule 7 */

Replica seen;              /* the outcomes that have been acknowledged */
Replica blank;
byte i;                    /* a temporary, which is 0 between steps */

/* What has gone wrong since a leader last acted, and may excuse a loss. An absence counts only while a node is down. */
#define NOTHING 0
#define ABSENCE 1
#define CRASH 2
byte excuse;

/* The promise. These are variables so that a violation is reported by name. */
bool historyKept = true;   /* a leader acts only on a state that has all acknowledged outcomes */
bool lossExcused = true;   /* a switch loses one only if no running node has them, and with an excuse */
bool oneState = true;      /* once the leader has nothing left to do, the nodes of the build in force have its state */
#define PROMISE(name, condition) name = (condition); assert(name)

#define running (up[0] + up[1] + up[2])
#define any(p) (p(0) || p(1) || p(2))
#define exact(n) (state[n].mark == COMMANDS)
#define ofForce(n) (up[n] && build[n] == inForce)
#define mayAct(n) (ofForce(n) && exact(n))
#define needsRepair(n) (ofForce(n) && !exact(n))
#define rank(n) (2 * state[n].mark + ofForce(n))
#define outranks(n) (up[n] && rank(n) > rank(me))
#define impatient(n) (up[n] && !waits[n])
#define leads (up[me] && running >= 2 && state[me].applied == commands)
#define acts (leads && (mayAct(me) || !RULE(1)))
#define allExact (running == 3 && exact(0) && exact(1) && exact(2))
/* These two look at the states themselves, and not at the marks. */
#define hasSeen(n) (up[n] && state[n].applied >= seen.applied && (state[n].by & ((1 << seen.applied) - 1)) == seen.by)
#define differs(n) (ofForce(n) && state[n].by != state[me].by)

inline copy(to, from) { to.applied = from.applied; to.by = from.by; to.mark = from.mark }

/* The waits only decide whether there is an excuse. Ending them here keeps the search small. */
inline setExcuse(e) { excuse = e; waits[0] = false; waits[1] = false; waits[2] = false }

/* Node n applies its next command; see rule 2. */
inline apply(n) {
  if
  :: RULE(2) && exact(n) && build[n] != ((inForceAt >> state[n].applied) & 1) -> state[n].mark = state[n].applied
  :: else
  fi;
  state[n].by = state[n].by | (build[n] << state[n].applied);
  state[n].applied++;
  missed[n] = missed[n] && state[n].applied < commands
}

inline catchUp(n) { do :: up[n] && state[n].applied < commands -> apply(n) :: else -> break od; skip }
inline allCatchUp() { catchUp(0); catchUp(1); catchUp(2) }

inline snapshot(n) { copy(disk[n], state[n]); disk[n].mark = (RULE(3) -> state[n].mark : COMMANDS) }

/* Rule 4. Nodes that are down load the state when they replay the log, so it replaces their disk. */
inline switchTo(b) {
  printf("%d switches to build %d\n", me, b);
  if
  :: !hasSeen(me) ->
    PROMISE(lossExcused, !any(hasSeen) && (excuse == CRASH || (excuse == ABSENCE && running < 3)));
    copy(seen, blank)
  :: else
  fi;
  if
  :: allExact /* a no-op entry is enough */
  :: else ->
    state[me].mark = COMMANDS;
    for (i : 0 .. 2) {
      if :: RULE(4) -> copy(disk[i], state[me]); missed[i] = false :: else fi;
      if :: RULE(4) && up[i] -> copy(state[i], state[me]) :: else -> state[i].mark = COMMANDS fi
    }
    i = 0
  fi;
  inForce = b
}

/* The leader shows its state to the world. By then, the waits after a start are over. */
inline act() {
  PROMISE(historyKept, hasSeen(me));
  seen.applied = commands; seen.by = state[me].by;
  setExcuse(NOTHING)
}

/* Rule 5. A leader may hand over at any time, which includes the case of a majority with another build. */
inline handOver(n) {
  printf("%d hands over to %d\n", me, n);
  allCatchUp();
  if :: RULE(5) && !mayAct(n) -> switchTo(build[n]) :: else fi
}

/* Rule 7. Handing over to the owner of a better state needs no step, because that node may win anyway. */
inline takeOver() {
  printf("%d wins, and may not act\n", me);
  allCatchUp();
  if
  :: RULE(7) && any(outranks)
  :: else ->
    if :: waits[me] && !exact(me) && running < 3 -> printf("%d waits in vain\n", me); setExcuse(ABSENCE) :: else fi;
    switchTo(build[me])
  fi
}

inline start(b) {
  printf("%d starts with build %d\n", me, b);
  up[me] = true; build[me] = b; waits[me] = (excuse == NOTHING); copy(state[me], disk[me])
}

inline goDown() { up[me] = false; build[me] = 0; waits[me] = false; copy(state[me], blank) }

inline stop() { printf("%d stops\n", me); if :: RULE(6) && ofForce(me) -> snapshot(me) :: else fi; goDown() }

inline loadSnapshotOf(n) {
  printf("%d loads the snapshot of %d\n", me, n);
  copy(disk[me], disk[n]); copy(state[me], disk[n]); missed[me] = state[me].applied < commands
}
#define canSend(n) (up[me] && missed[me] && up[n] && disk[n].applied > state[me].applied)

/*
 * A gap in the rules, which -DSTRICT shows. Rule 5 covers only a leader that acts. The last running node with the acknowledged
 * outcomes may also stop as a follower, or load a foreign snapshot. A node that is past its wait then forces a switch, although
 * nothing has crashed. The caller has set i if this node had those outcomes before its step.
 */
inline mayStrand() {
#ifndef STRICT
  if :: excuse == NOTHING && i && !any(hasSeen) && any(impatient) -> setExcuse(ABSENCE) :: else fi;
#endif
  i = 0
}

active [3] proctype node() {
  do
  /* Any node. */
  :: d_step { up[me] && state[me].applied < commands -> printf("%d applies a command\n", me); apply(me) }
  :: d_step { up[me] -> printf("%d takes a snapshot\n", me); snapshot(me) }
  :: d_step { canSend(next) -> i = hasSeen(me); loadSnapshotOf(next); mayStrand() }
  :: d_step { canSend(previous) -> i = hasSeen(me); loadSnapshotOf(previous); mayStrand() }
  :: d_step { up[me] -> i = hasSeen(me); stop(); mayStrand() }
  :: d_step { up[me] -> printf("%d crashes\n", me); setExcuse(CRASH); goDown() }
  :: d_step { !up[me] -> start(0) }
  :: d_step { !up[me] -> start(1) }

  /* A leader. It may be deposed before it applies or answers a command that it has committed. */
  :: d_step { leads && !acts -> takeOver() }
  :: d_step { acts -> printf("%d answers\n", me); act() }
  :: d_step { acts && commands < COMMANDS ->
       printf("%d commits a command\n", me);
       act();
       inForceAt = inForceAt | (inForce << commands); commands++;
       missed[0] = missed[0] || !up[0]; missed[1] = missed[1] || !up[1]; missed[2] = missed[2] || !up[2] }
  :: d_step { acts ->
       printf("%d checks the members\n", me);
       allCatchUp();
       if :: RULE(8) && any(needsRepair) -> switchTo(inForce) :: else -> PROMISE(oneState, !any(differs)) fi }
  :: d_step { acts && up[next] -> handOver(next) }
  :: d_step { acts && up[previous] -> handOver(previous) }
  :: d_step { acts && up[next] -> handOver(next); stop() }
  :: d_step { acts && up[previous] -> handOver(previous); stop() }
  od
}
