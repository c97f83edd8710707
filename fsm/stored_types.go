package fsm

import "github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"

// These stored types appear in the records and methods of this package. They are immutable, like the records.
type (
	// Answer has what the response to a repeated request needs.
	Answer = fsmpb.Answer
	// AppOptions are the settings of a registered application.
	AppOptions = fsmpb.AppOptions
	// AppSummary has the redacted texts for an application's outcome.
	AppSummary = fsmpb.AppSummary
	// Cost is an amount of resources, multiplied by the time for which they were held.
	Cost = fsmpb.Cost
	// CountedTime says for which time usage has been counted.
	CountedTime = fsmpb.CountedTime
	// ImportEntry describes one record of the dispatcher from which drivers were imported.
	ImportEntry = fsmpb.ImportEntry
	// NamedRun identifies the run to which a driver belongs.
	NamedRun = fsmpb.NamedRun
	// NodeStorage describes how a node protects its data.
	NodeStorage = fsmpb.NodeStorage
	// NoticeBatch is the notices that a webhook gets in one message.
	NoticeBatch = fsmpb.NoticeBatch
	// QueuePriority is a queue's name with its priority.
	QueuePriority = fsmpb.QueuePriority
	// Result is the outcome of a command.
	Result = fsmpb.Result
	// Room is an amount of resources on an agent, or under the quota of a role.
	Room = fsmpb.Room
	// SetQuota is the command that changes the limits of a queue or a user.
	SetQuota = fsmpb.SetQuota
	// SubmitDriver is the command that adds a driver.
	SubmitDriver = fsmpb.SubmitDriver
	// RunKind says why a schedule has started a driver.
	RunKind = fsmpb.RunKind
	// StoredFile is the stored form of a File.
	StoredFile = fsmpb.File
	// UncountedTime is a gap in a CountedTime.
	UncountedTime = fsmpb.UncountedTime
	// QuotaFields names the fields that a SetQuota leaves unchanged.
	QuotaFields = fsmpb.QuotaFields
	// ImportResult is the part of a Result for one imported driver.
	ImportResult = fsmpb.ImportResult
	// LaunchResult is the part of a Result for one launch.
	LaunchResult = fsmpb.LaunchResult
	// StatusResult is the part of a Result for one status.
	StatusResult = fsmpb.StatusResult
	// WaitReason says why a time of a schedule waits.
	WaitReason = fsmpb.WaitReason
)
