package launch

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Limits on a submission.
const (
	// MaxSubmissionSize is the maximum total size, in bytes, of all texts in a
	// submission.
	MaxSubmissionSize = 512 << 10
	// MaxCommandLength is the maximum length of the command line, and of each
	// environment variable, in bytes. Linux starts no process with a single
	// argument or variable of 128 KiB. Except with Docker, Mesos passes both in one
	// argument, so that limit also applies to their sum.
	MaxCommandLength = 120 << 10

	minCores     = 0.01    // minimum accepted by Mesos
	maxCores     = 1 << 20 // a sanity limit, as is maxMemoryMiB
	maxMemoryMiB = math.MaxInt32
)

// Describe checks a submission and returns the description to store. It detects
// everything that could make a later launch fail, and returns it as an
// *InvalidError. Warnings are about settings that have no effect or may not work as
// intended, such as unknown `spark.mesos.*` keys, secrets without a destination,
// and files that agents may not find.
//
// It does not keep references to s or its maps and slices.
func Describe(defaults DispatcherConf, s Submission) (*Description, []Warning, error) {
	if err := checkTexts(s); err != nil {
		return nil, nil, err
	}
	s, err := unwrapSparkSubmit(s)
	if err != nil {
		return nil, nil, err
	}
	conf := sparkconf.View(s.Properties)
	report := sparkconf.Check(conf, sparkconf.Submission|sparkconf.Application)
	if len(report.Wrong) > 0 {
		return nil, nil, asInvalid(report.Wrong[0], "")
	}
	d := &Description{
		Name:               cmp.Or(sparkconf.AppName.Get(conf), s.MainClass),
		AppResource:        s.AppResource,
		MainClass:          s.MainClass,
		Args:               append([]string(nil), s.Args...),
		Environment:        sortedKV(s.Environment),
		Properties:         sortedKV(s.Properties),
		ClientSparkVersion: s.ClientSparkVersion,
		Command:            sparkconf.DriverCommand.Get(conf),
		Queue:              cmp.Or(sparkconf.Queue.Get(conf), DefaultQueue),
		Constraints:        sparkconf.DriverConstraints.Get(conf),
	}
	// The steps check the rest, and fill in the fields of d that need parsing.
	steps := []func(sparkconf.Conf) error{
		d.checkNameAndResource, d.checkUploads, d.checkFiles, d.readSuperviseAndAmounts, d.readMemory, checkClientNumbers, d.readPorts,
	}
	for _, step := range steps {
		if err := step(conf); err != nil {
			return nil, nil, asInvalid(err, "")
		}
	}
	if err := d.readServerPort(defaults, conf); err != nil {
		return nil, nil, err
	}
	if _, ok := defaults.Priority(d.Queue); !ok {
		return nil, nil, &InvalidError{Key: KeyQueue, Value: d.Queue,
			Reason: "this queue is not declared by the dispatcher (" + sparkconf.QueuePriorities.Name + "<name>)"}
	}
	if err := d.checkContainer(defaults, conf); err != nil {
		return nil, nil, err
	}
	// The surest way to know that the task can be built is to build it.
	taskWarnings, err := d.trialBuild(defaults, conf)
	if err != nil {
		return nil, nil, err
	}
	warnings := slices.Concat(propertyWarnings(conf, report), d.fileWarnings(conf), pyFileWarnings(conf),
		d.containerWarnings(conf), taskWarnings)
	// If only Spark's own property asks for GPUs and the dispatcher gets none, the driver runs without them, as it does
	// in the releases that ignore that property. If the dispatcher's property asks for them, the driver waits.
	if d.GPUs > 0 && !defaults.GPUs && !sparkconf.DriverGPUs.IsSet(conf) {
		d.GPUs = 0
		warnings = append(warnings, Warning{sparkconf.DriverGPUAmount.Name,
			"the dispatcher's own " + sparkconf.MaxGPUs.Name + " is 0, so the driver starts on any agent, and Mesos assigns no GPUs to it"})
	}
	if d.GPUs > 0 && !defaults.GPUs {
		warnings = append(warnings, Warning{KeyDriverGPUs,
			"the dispatcher's own " + sparkconf.MaxGPUs.Name + " is 0, so Mesos offers it no GPUs " +
				"(unless the master runs with --filter_gpu_resources=false), and the driver will wait"})
	}
	if b := (&builder{conf: defaults, desc: d, submitted: conf}); b.usesAgentsSpark() {
		warnings = append(warnings, agentsSparkWarning)
	}
	return d, warnings, nil
}

// agentsSparkWarning is the warning for a driver that does not say where Spark is. It is the most common one, so
// Warning.String has a shortcut for it.
var agentsSparkWarning = Warning{sparkconf.ExecutorHome.Name,
	"without it, " + sparkconf.ExecutorURI.Name + " or an image, the driver uses the spark-submit on its agent's PATH"}

var agentsSparkText = agentsSparkWarning.Key + ": " + agentsSparkWarning.Text

// worstCasePlacement stands in for the real placement in a trial build. It is a generous allowance for what a placement
// adds to a task's size: ids, secrets, and the URLs of five nodes.
var worstCasePlacement = Placement{
	FrameworkID: strings.Repeat("x", 128), Secret: strings.Repeat("x", 128),
	Nodes:      slices.Repeat([]string{"https://" + strings.Repeat("x", 64)}, 5),
	FileServer: "https://" + strings.Repeat("x", 64), FileToken: strings.Repeat("x", 128),
}

// trialBuild builds the driver's task with worstCasePlacement, which detects everything that can go wrong at a launch.
// It returns a warning if the task fits only without its optional scripts.
func (d *Description) trialBuild(conf DispatcherConf, submitted sparkconf.Conf) ([]Warning, error) {
	if _, err := d.Requirements(); err != nil {
		return nil, err
	}
	// A task that has no space for the plug-in fetches it. If that form works, a launch cannot fail, and there is no
	// need to encode the plug-in.
	fetching := conf
	fetching.Plugin = nil
	b := newBuilder(fetching, d, submitted, worstCasePlacement)
	_, err := b.build(mesossize.ExecArg.Fits)
	if err != nil && conf.UsesPlugin(d) { // perhaps the plug-in's URI is one too many, so try without fetching it
		b = newBuilder(conf, d, submitted, worstCasePlacement)
		_, err = b.build(mesossize.ExecArg.Fits)
	}
	if err != nil || !b.shortened {
		return nil, err
	}
	return []Warning{{"submission", "the driver is almost too large to start, so it may lose its grace period and some of its agent's " +
		"Spark settings. The longest text is " + b.longestText() + "; move it to a file"}}, nil
}

// checkNameAndResource checks that there is something to run, and that it has a name. A shell command without a name is
// given one.
func (d *Description) checkNameAndResource(conf sparkconf.Conf) error {
	if d.Command != "" {
		if strings.TrimSpace(d.Command) == "" {
			return &InvalidError{Key: KeyCommand, Value: d.Command, Reason: "the command is blank"}
		}
		d.Name = cmp.Or(d.Name, "command")
		return nil
	}
	if d.Name == "" {
		return &InvalidError{Key: KeyAppName, Reason: "the application's name is missing"}
	}
	if d.AppResource == "" && !sparkconf.IsServer(d.MainClass) {
		return &InvalidError{Key: "appResource", Reason: "the application's file is missing; use a URI that agents can fetch"}
	}
	return nil
}

// readSuperviseAndAmounts sets d.Supervise, d.Cores and d.GPUs from the properties.
func (d *Description) readSuperviseAndAmounts(conf sparkconf.Conf) (err error) {
	if d.Supervise, err = sparkconf.Supervise.Get(conf); err != nil {
		return err
	}
	if d.Cores, err = sparkconf.DriverCores.Get(conf); err != nil {
		return err
	}
	if d.Cores < minCores || d.Cores > maxCores {
		return &InvalidError{Key: sparkconf.DriverCores.Name, Value: sparkconf.DriverCores.Raw(conf),
			Reason: fmt.Sprintf("expected a number from %v to %d", minCores, maxCores)}
	}
	// The dispatcher's property for GPUs takes precedence over Spark's.
	key := sparkconf.DriverGPUs
	if !key.IsSet(conf) {
		key = sparkconf.DriverGPUAmount
	}
	if d.GPUs, err = key.Get(conf); err != nil {
		return err
	}
	if lo, hi := sparkconf.DriverGPUs.Range(); d.GPUs < lo || d.GPUs > hi {
		return &InvalidError{Key: key.Name, Value: key.Raw(conf), Reason: fmt.Sprintf("expected a whole number from %d to %d", lo, hi)}
	}
	return nil
}

// readMemory sets d.MemoryMiB and d.OverheadMiB from the properties. The task gets the heap plus the overhead, and the
// JVM only the heap.
func (d *Description) readMemory(conf sparkconf.Conf) error {
	heapBytes, err := sparkconf.DriverMemory.Get(conf)
	if err != nil {
		return err
	}
	d.MemoryMiB = sparkconf.MiB(heapBytes)
	if d.MemoryMiB < 1 || d.MemoryMiB > maxMemoryMiB {
		return &InvalidError{Key: sparkconf.DriverMemory.Name, Value: sparkconf.DriverMemory.Raw(conf),
			Reason: "expected at least 1m and at most 2047t; a number without a unit is in bytes"}
	}
	factor, err := sparkconf.DriverOverheadFactor.Get(conf)
	if err != nil {
		return err
	}
	if factor < 0 || factor > 1000 {
		return &InvalidError{Key: sparkconf.DriverOverheadFactor.Name, Value: sparkconf.DriverOverheadFactor.Raw(conf),
			Reason: "expected a number from 0 to 1000"}
	}
	explicit, err := explicitOverhead(conf)
	if err != nil {
		return err
	}
	d.OverheadMiB = mesosutil.MemoryOverheadMiB(d.MemoryMiB, explicit, factor)
	return nil
}

// explicitOverhead returns the memory overhead in MiB that the submission sets, or nil if it sets none. Of the two
// properties, it prefers the one for Mesos, which Spark applies to the container.
func explicitOverhead(conf sparkconf.Conf) (*int64, error) {
	if sparkconf.MesosDriverOverhead.IsSet(conf) {
		v, err := sparkconf.MesosDriverOverhead.Get(conf)
		return &v, err
	}
	key := sparkconf.DriverOverhead
	if !key.IsSet(conf) {
		return nil, nil
	}
	overheadBytes, err := key.Get(conf)
	if err != nil || sparkconf.MiB(overheadBytes) > maxMemoryMiB {
		return nil, &InvalidError{Key: key.Name, Value: key.Raw(conf),
			Reason: "expected a whole number of MiB, or a size with a unit such as 1g"}
	}
	v := sparkconf.MiB(overheadBytes)
	return &v, nil
}

// checkClientNumbers checks values that are passed to spark-submit unchanged. It is more lenient than
// the backend: cores may be a fraction, and a memory size without a unit counts as bytes.
func checkClientNumbers(conf sparkconf.Conf) error {
	if v, err := conf.Double(sparkconf.CoresMax.Name, 1); err != nil || v <= 0 {
		return &InvalidError{Key: sparkconf.CoresMax.Name, Value: sparkconf.CoresMax.Raw(conf), Reason: "expected a number above 0"}
	}
	_, err := conf.Memory(sparkconf.ExecutorMemory.Name, 0)
	return err
}

// readPorts sets d.Ports to the ports that the driver reserves on its agent.
func (d *Description) readPorts(conf sparkconf.Conf) error {
	listed := make(map[uint64]bool)
	for _, item := range sparkconf.DriverPorts.Get(conf) {
		p, err := strconv.ParseUint(item, 10, 16)
		if err != nil || p == 0 {
			return &InvalidError{Key: KeyDriverPorts, Value: item, Reason: "expected port numbers from 1 to 65535, separated by commas"}
		}
		if listed[p] {
			return &InvalidError{Key: KeyDriverPorts, Value: item, Reason: "this port is listed twice"}
		}
		listed[p] = true
		d.Ports = append(d.Ports, p)
	}
	return nil
}

// readServerPort reserves the port of one of Spark's servers, so that it cannot land beside another that has the port, and would
// get its clients. The submission must set it in the one way that ServicePort knows.
func (d *Description) readServerPort(defaults DispatcherConf, conf sparkconf.Conf) error {
	if !d.isSparksServer() {
		return nil
	}
	server := sparkconf.Servers[d.MainClass]
	value, set := conf.Lookup(server.PortKey)
	_, hasDefault := defaults.DriverDefaults[server.PortKey]
	switch other, p := d.otherPortSetting(), server.Port(value); {
	case other != "":
		return &InvalidError{Key: other, Reason: "set the port with the property " + server.PortKey + " instead, so that clients can look it up"}
	case !set && hasDefault:
		return &InvalidError{Key: server.PortKey, Reason: "set it in the submission, because a driver default is neither reserved nor looked up"}
	case p == 0:
		return &InvalidError{Key: server.PortKey, Value: value, Reason: "expected a port number from 1 to 65535"}
	case set && !slices.Contains(d.Ports, p):
		d.Ports = append(d.Ports, p)
	}
	return nil
}

// isSparksServer reports whether the driver is one of sparkconf.Servers, without an application's file.
func (d *Description) isSparksServer() bool { return d.AppResource == "" && d.Command == "" }

// checkTexts limits the size of the submission, and refuses characters that neither a command line nor an environment
// can contain. The log stores only valid UTF-8.
func checkTexts(s Submission) error {
	size := 0
	// Maps are iterated in random order; choosing the smallest key makes the
	// error deterministic.
	var first *InvalidError
	record := func(e *InvalidError) {
		if first == nil || e.Key < first.Key {
			first = e
		}
	}
	check := func(key, text string) {
		size += len(text)
		if strings.IndexByte(text, 0) >= 0 {
			record(&InvalidError{Key: key, Reason: "the text has a NUL byte, which a command line cannot contain"})
		}
		if !utf8.ValidString(text) {
			record(&InvalidError{Key: key, Reason: "the text is not valid UTF-8"})
		}
	}
	check("appResource", s.AppResource)
	check("mainClass", s.MainClass)
	check("clientSparkVersion", s.ClientSparkVersion)
	for _, a := range s.Args {
		check("appArgs", a)
	}
	for k, v := range s.Properties {
		check("sparkProperties", k)
		check(k, v)
	}
	for k, v := range s.Environment {
		check("environmentVariables", k)
		check("environmentVariables", v)
		if e := checkEnvName("environmentVariables", k); e != nil {
			record(e)
		}
	}
	switch {
	case first != nil:
		return first
	case size > MaxSubmissionSize:
		return &InvalidError{Key: "submission", Reason: fmt.Sprintf("its arguments, properties and other fields total %d bytes, "+
			"but at most %d are allowed", size, MaxSubmissionSize)}
	}
	return nil
}

// checkEnvName returns an error for the property or field key if name cannot be the name of an environment variable.
func checkEnvName(key, name string) *InvalidError {
	if name == "" || strings.ContainsAny(name, "=\x00") {
		return &InvalidError{Key: key, Value: name, Reason: `the name of an environment variable is empty or has a "="`}
	}
	return nil
}

// propertyWarnings warns about properties that have no effect: unknown and misspelt ones, those that only the
// dispatcher reads, and secrets without a destination.
func propertyWarnings(conf sparkconf.Conf, report sparkconf.Report) []Warning {
	var out []Warning
	for _, r := range report.Remarks() {
		out = append(out, Warning{r.Key, r.Text})
	}
	for _, m := range sparkconf.Misspellings(conf) {
		out = append(out, Warning{m.Name, "Spark does not know this property; did you mean " + m.Meant + "?"})
	}
	for _, key := range report.Unread {
		out = append(out, Warning{key, "this only has an effect in the dispatcher's own configuration, not in a submission"})
	}
	if secrets, err := mesosutil.ParseSecrets(conf.Lookup, "driver"); err == nil && secrets.Unused() {
		out = append(out, Warning{secrets.Prefix + "envkeys",
			"the driver's secrets have no destination; set this or " + secrets.Prefix + "filenames"})
	}
	return out
}
