package raftstore

import "github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"

// connectParts gives each part of the Store what it uses. The applier and the internal packages already have callbacks into the
// parts, but call none before raft starts.
func (o *opener) connectParts() {
	o.voters = voterView{node: o.node, liveness: o.liveness}
	o.forwarder = forwarder{node: o.node, peers: o.peers, membership: o.membership}
	o.versions = versions{cfg: &o.cfg, membership: o.membership, applier: o.applier}
	o.certs = certWatcher{node: o.node, mux: o.mux, liveness: o.liveness}
	o.reader = reader{
		node: o.node, transport: o.transport, inbox: o.inbox, peers: o.peers, election: o.election, applier: o.applier,
		metrics: o.metrics, forwarder: &o.forwarder,
	}
	o.campaigner = campaigner{
		cfg: &o.cfg, node: o.node, storage: o.storage, transport: o.transport, inbox: o.inbox, election: o.election,
		membership: o.membership, metrics: o.metrics, stalls: &o.stalls, voters: &o.voters,
	}
	o.builds = buildGuard{
		node: o.node, peers: o.peers, liveness: o.liveness, election: o.election, applier: o.applier, findings: &o.findings,
		voters: &o.voters,
	}
	o.memory = memoryGuard{cfg: &o.cfg, node: o.node, storage: o.storage, liveness: o.liveness, applier: o.applier}
	o.proposer = proposer{
		cfg: &o.cfg, node: o.node, transport: o.transport, peers: o.peers, memory: &o.memory,
		membership: o.membership, applier: o.applier, metrics: o.metrics, leader: &o.leader, forwarder: &o.forwarder,
		builds: &o.builds, toLog: proposal.NewQueue(1, o.proposer.prepareEntry),
		toLeader: proposal.NewQueue(maxForwardedCalls, o.proposer.prepareCall),
	}
	o.verifier = verifier{
		cfg: &o.cfg, node: o.node, peers: o.peers, liveness: o.liveness, applier: o.applier, metrics: o.metrics, findings: &o.findings,
		versions: &o.versions, reader: &o.reader, builds: &o.builds,
	}
	o.logic = logicGuard{
		cfg: &o.cfg, node: o.node, storage: o.storage, peers: o.peers, liveness: o.liveness, membership: o.membership,
		applier: o.applier, forwarder: &o.forwarder, reader: &o.reader, campaigner: &o.campaigner, builds: &o.builds,
		proposer: &o.proposer, verifier: &o.verifier, findings: &o.findings,
	}
	o.switcher = switcher{
		cfg: &o.cfg, node: o.node, liveness: o.liveness, membership: o.membership, applier: o.applier, leader: &o.leader,
		exit: &o.exit, voters: &o.voters, builds: &o.builds,
	}
	o.compactor = compactor{cfg: &o.cfg, node: o.node, storage: o.storage, applier: o.applier, logic: &o.logic, trailing: o.cfg.TrailingLogs}
	o.replay = replayStart{
		cfg: &o.cfg, node: o.node, storage: o.storage, raftLog: o.raftLog, liveness: o.liveness, membership: o.membership,
		applier: o.applier, compactor: &o.compactor,
	}
	o.converter = converter{
		node: o.node, storage: o.storage, applier: o.applier, compactor: &o.compactor, replay: &o.replay,
		conversion: conversion{due: make(chan struct{}, 1)},
	}
	o.archiver = archiver{
		cfg: &o.cfg, node: o.node, storage: o.storage, mux: o.mux, peers: o.peers, membership: o.membership, applier: o.applier,
		findings: &o.findings, forwarder: &o.forwarder, reader: &o.reader, builds: &o.builds, compactor: &o.compactor,
	}
	o.checker = eligibilityChecker{
		cfg: &o.cfg, node: o.node, peers: o.peers, liveness: o.liveness, applier: o.applier, stalls: &o.stalls, duties: &o.duties,
		notes: &o.notes, exit: &o.exit, campaigner: &o.campaigner, logic: &o.logic, replay: &o.replay, converter: &o.converter,
		findings: &o.findings, settings: settingsOf(o.cfg),
	}
	o.reporter = reporter{
		cfg: &o.cfg, node: o.node, storage: o.storage, liveness: o.liveness, election: o.election, membership: o.membership,
		applier: o.applier, stalls: &o.stalls, duties: &o.duties, sidecar: &o.sidecar, builds: &o.builds, logic: &o.logic,
		switcher: &o.switcher, checker: &o.checker, memory: &o.memory,
	}
	o.greeter = greeter{
		cfg: &o.cfg, node: o.node, storage: o.storage, liveness: o.liveness, membership: o.membership, applier: o.applier,
		builds: &o.builds, logic: &o.logic, incarnation: newIncarnation(),
	}
	o.succession = succession{
		node: o.node, transport: o.transport, peers: o.peers, liveness: o.liveness, election: o.election, leader: &o.leader,
		stalls: &o.stalls, duties: &o.duties, findings: &o.findings, forwarder: &o.forwarder, campaigner: &o.campaigner,
		builds: &o.builds, proposer: &o.proposer, switcher: &o.switcher, checker: &o.checker, reporter: &o.reporter,
	}
	o.members = memberChanger{
		node: o.node, liveness: o.liveness, membership: o.membership, forwarder: &o.forwarder, succession: &o.succession,
	}
	o.restorer = restorer{
		cfg: &o.cfg, node: o.node, storage: o.storage, liveness: o.liveness, membership: o.membership,
		applier: o.applier, leader: &o.leader, succession: &o.succession, versions: &o.versions,
	}
	o.takeover = takeover{
		node: o.node, applier: o.applier, findings: &o.findings, voters: &o.voters, builds: &o.builds, logic: &o.logic,
		switcher: &o.switcher, succession: &o.succession, reporter: &o.reporter,
	}
	o.watch = progressWatch{
		node: o.node, storage: o.storage, transport: o.transport, liveness: o.liveness, applier: o.applier, leader: &o.leader,
		stalls: &o.stalls, findings: &o.findings, voters: &o.voters, campaigner: &o.campaigner, builds: &o.builds,
		proposer: &o.proposer, succession: &o.succession,
	}
	o.epochs = epochRunner{
		cfg: &o.cfg, node: o.node, transport: o.transport, liveness: o.liveness, election: o.election, membership: o.membership,
		metrics: o.metrics, leader: &o.leader, switcher: &o.switcher, reporter: &o.reporter, succession: &o.succession,
		restorer: &o.restorer, takeover: &o.takeover, campaigner: &o.campaigner,
	}
}
