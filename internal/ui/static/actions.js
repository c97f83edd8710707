// Carries out an action after a confirmation: either that of a button, or one for all drivers or applications that are
// selected in lists. Also previews and starts backfills. Without JavaScript, the buttons and checkboxes are hidden.
(() => {
  "use strict";
  document.documentElement.classList.add("acts");
  const make = (tag, props, ...content) => {
    const element = document.createElement(tag);
    for (const [name, value] of Object.entries(props)) {
      if (name in element) element[name] = value;
      else element.setAttribute(name, value);
    }
    element.append(...content);
    return element;
  };
  const counted = (n, noun) => `${n} ${noun}${n === 1 ? "" : "s"}`;
  const noun = location.pathname.endsWith("/apps") ? "application" : "driver";
  const items = (n) => counted(n, noun);

  // A retry after a lost response reuses the idempotency key, so that it does not start a second driver.
  let keys = {};
  try { keys = window.sessionStorage; } catch { /* storage is unavailable */ }

  class LoginRequired extends Error {}
  class UnknownOutcome extends Error {}

  // loginPrompt returns a sentence with a link to the login page, which leads back to this page.
  function loginPrompt() {
    const root = new URL(document.querySelector(".brand").href).pathname;
    const here = location.pathname.slice(root.length) + location.search + location.hash;
    const link = make("a", { href: `${root}login?next=${encodeURIComponent(here)}`, textContent: "log in" });
    return make("span", {}, "To do this, ", link, " with a token as the password, then try again.");
  }

  // send makes a request and returns the response, or throws the reason for the failure.
  async function send(path, content, method = "POST", stopped = new AbortController().signal) {
    const body = JSON.stringify(content), key = path + (body ?? "");
    keys[key] ||= crypto.getRandomValues(new Uint32Array(4)).join("-");
    // With X-Requested-With, the node does not make the browser ask for a password.
    const headers = { "Idempotency-Key": keys[key], "X-Requested-With": "XMLHttpRequest" };
    if (body) headers["Content-Type"] = "application/json";
    const url = Object.assign(new URL(path, location), { username: "", password: "" }); // fetch refuses them
    const signal = AbortSignal.any([stopped, AbortSignal.timeout(60_000)]);
    const answer = await fetch(url, { method, headers, body, signal }).catch(() => {});
    if (answer?.status === 401) throw new LoginRequired();
    const said = await answer?.json().catch(() => {});
    if (said?.outcome === "unknown") throw new UnknownOutcome(said.message);
    if (!said || (answer.status >= 500 && !said.outcome)) { // any response is that of a proxy
      throw new UnknownOutcome(`The node has not responded${answer ? ` (HTTP ${answer.status})` : ""}, so this may or may not have been done.`);
    }
    delete keys[key];
    if (!answer.ok || said.success === false) throw new Error(said.message);
    return said;
  }

  // request returns the result to show for a driver.
  async function request({ post, next, body, method }, stopped) {
    const said = await send(post, body && JSON.parse(body), method, stopped);
    if (!said.id || !next || method) return said.message || "done";
    return make("a", { href: next + encodeURIComponent(said.id), textContent: said.skipped ? `already resubmitted as ${said.id}` : said.id });
  }

  const dialog = make("dialog", { "aria-labelledby": "question" });

  // ask asks for confirmation, then runs the action and shows the result for each driver. The buttons keep their places, so
  // that a second click meets no other one.
  function ask(question, verb, all) {
    const dismiss = () => dialog.close();
    const close = make("button", { type: "button", textContent: "Cancel", onclick: dismiss });
    const go = make("button", { type: "button", className: "go", textContent: verb });
    const status = make("p", { role: "status", tabIndex: -1 });
    const results = new Map(all.map((d) => [d, make("span", {})]));
    const having = (outcome) => all.filter((d) => results.get(d).className === outcome);
    const single = all.length === 1;
    dialog.replaceChildren(
      make("h2", { id: "question", textContent: question }),
      make("ul", { hidden: single }, ...all.map((d) => make("li", {}, make("code", {}, d.id), ` ${d.name} `, results.get(d)))),
      status, make("p", { className: "answers" }, close, go));
    go.onclick = async () => {
      const asked = all.filter((d) => results.get(d).className !== "done"), giveUp = new AbortController();
      let stopped = false, link, login;
      // The request that is under way gets a moment, because its outcome is unknown once it is aborted.
      close.onclick = dialog.onclose = () => {
        stopped = true;
        setTimeout(() => giveUp.abort(), 1000);
      };
      close.textContent = verb === "Stop" ? "Cancel" : "Stop";
      go.disabled = true;
      status.focus();
      for (const d of asked) Object.assign(results.get(d), { className: "unsent", textContent: "not sent" });
      for (const d of asked) {
        if (stopped) break;
        status.textContent = `${asked.indexOf(d) + 1} of ${asked.length}…`;
        const result = results.get(d);
        result.textContent = "…";
        try {
          const said = await request(d, giveUp.signal);
          link = said.href;
          result.replaceChildren(said);
          result.className = "done";
          chosen.delete(d.id);
        } catch (error) {
          stopped ||= login = error instanceof LoginRequired; // the other requests would fail too
          result.textContent = login ? "not logged in" : error.message;
          result.className = error instanceof UnknownOutcome ? "unknown" : "failed";
        }
      }
      dialog.onclose = null;
      close.onclick = dismiss;
      const done = having("done").length;
      if (single && done && link) return location.assign(link);
      if (!dialog.open) dialog.showModal(); // Escape has closed it
      if (done || !login) update();
      if (single && done) return dialog.close();
      const others = [["failed", "Failed"], ["unknown", "Outcome unknown"], ["unsent", "Not sent"]]
        .map(([outcome, label]) => (having(outcome).length ? ` ${label}: ${having(outcome).length}.` : ""));
      status.textContent = single ? results.get(all[0]).textContent : `Done: ${done} of ${items(all.length)}.${others.join("")}`;
      if (login) status.replaceChildren(single ? "" : `${status.textContent} `, loginPrompt());
      close.textContent = "Close";
      go.disabled = done === all.length;
      if (!go.disabled) go.textContent = "Try again";
    };
    dialog.showModal();
  }

  // askBackfill previews a backfill of a schedule's failed times or of a period, and starts it after a confirmation.
  function askBackfill(schedule, failed) {
    const type = schedule.from.includes("T") ? "text" : "date";
    const from = make("input", { type, value: schedule.from }), to = make("input", { type, value: schedule.to });
    const missing = make("input", { type: "checkbox", checked: true }), ignorePause = make("input", { type: "checkbox" });
    const fields = make("fieldset", { oninput: preview });
    if (!failed) fields.append(
      make("label", { className: "end" }, "From", from), make("label", { className: "end" }, "Up to and including", to),
      make("label", {}, missing, " Only failed, killed, skipped, missed and paused times"));
    if (schedule.paused) fields.append(make("label", {}, ignorePause, " Run now, instead of waiting until the schedule is resumed"));
    const status = make("p", { role: "status" }), list = make("ul", { tabIndex: 0, "aria-label": "Preview" });
    const go = make("button", { type: "button", className: "go" });
    const fail = (error) => status.replaceChildren(error instanceof LoginRequired ? loginPrompt() : error.message);
    const rows = (times, note) => times.map((t) => make("li", {}, t.replace(/T([\d:.]+)/, " $1 ").replace("Z", "UTC"), note));
    let latest, timer;

    function preview() {
      go.disabled = list.hidden = true;
      go.textContent = "Start";
      latest = failed ? { failed } : { from: from.value.trim(), to: to.value.trim(), missing: missing.checked || undefined };
      latest.ignorePause = ignorePause.checked || undefined;
      clearTimeout(timer);
      const asked = latest, complete = failed || (asked.from && asked.to);
      status.textContent = complete ? "Loading the preview…" : "Choose a period.";
      if (!complete) return;
      timer = setTimeout(() => send(schedule.backfill, { ...asked, dryRun: true }).then(
        (said) => asked === latest && offer(said), (error) => asked === latest && fail(error)), 200);
    }

    // previewed returns a period without the times that have fallen due since the preview. A period must not shrink
    // to one exact time, because that would keep the variables of an earlier expression.
    function previewed(times) {
      const exact = latest.from?.includes(":") && Date.parse(latest.from) === Date.parse(latest.to);
      if (failed || latest.missing || exact || times.length > 1) return { from: times[0], to: times.at(-1) };
      return { from: times[0], to: new Date(Date.parse(times[0]) + 1).toISOString() };
    }

    function offer({ times = [], uncertain = [], unknown = [], beforeRestore = [], alreadyRequested = 0, olderFailures }) {
      const runs = times.length - alreadyRequested, leftOut = uncertain.length + unknown.length;
      status.textContent = [
        runs ? `This starts ${counted(runs, "run")} with the schedule's current settings.` : "There is nothing new to run.",
        alreadyRequested && `The backfill is already working on ${alreadyRequested} of these times.`,
        !failed && !missing.checked && "Times that have succeeded run again.",
        Date.parse(times.at(-1)) > Date.now() && "Times in the future run now, and again when they come.",
        beforeRestore.length && `The state was restored, so ${beforeRestore.length} of these times may have been made up already.`,
        leftOut && `This leaves out ${counted(leftOut, "time")} that may have run already.`,
        olderFailures && `This leaves out ${counted(olderFailures, "older failure")}, which a backfill of the period would repeat.`,
      ].filter(Boolean).join(" ");
      list.replaceChildren(...rows(times, ""), ...rows(uncertain, " (uncertain, left out)"), ...rows(unknown, " (unknown, left out)"));
      list.hidden = !list.children.length;
      go.disabled = !runs;
      go.textContent = `Start ${counted(runs, "run")}`;
      go.onclick = async () => {
        go.disabled = fields.disabled = true;
        try {
          await send(schedule.backfill, { ...latest, ...previewed(times) });
          update();
          if (go.isConnected) dialog.close();
        } catch (error) {
          fail(error);
          go.disabled = fields.disabled = false;
          if (go.isConnected && !dialog.open) dialog.showModal();
        }
      };
    }

    dialog.replaceChildren(
      make("h2", { id: "question" }, failed ? `Repeat the failed times of ${schedule.name}?` : `Backfill ${schedule.name}`),
      make("p", { className: "more" }, `Dates and times are in ${schedule.zone}.`), fields, status, list,
      make("p", { className: "answers" }, make("button", { type: "button", onclick: () => dialog.close() }, "Cancel"), go));
    preview();
    dialog.showModal();
  }

  // update refreshes the page, as if the node had reported a change.
  function update() {
    show();
    if (document.querySelector("[data-live]")) document.dispatchEvent(new Event("changed"));
    else if (dialog.open) dialog.addEventListener("close", () => location.reload(), { once: true });
    else location.reload();
  }

  const chosen = new Map(); // by id
  const count = make("span", { role: "status" });
  const verbs = ["Kill", "Submit again", "Stop"];
  const actions = verbs.map((verb) => make("button", { type: "button", onclick: () => {
    const asked = [...chosen.values()].filter((d) => d.verb === verb);
    const again = verb === "Submit again";
    if (again) asked.sort((a, b) => (a.id < b.id ? -1 : 1)); // in their original order
    ask(again ? `Submit ${items(asked.length)} again with the same settings?` : `${verb} ${items(asked.length)}?`, verb, asked);
  } }));
  const clear = make("button", { type: "button", textContent: "Clear", onclick: () => { chosen.clear(); show(); } });
  const bar = make("section", { className: "chosen", hidden: true, "aria-label": `Selected ${noun}s` }, count, ...actions, clear);

  // show syncs the checkboxes and the bar with the selection. A refresh may have replaced the checkboxes or
  // changed the drivers' states.
  function show() {
    for (const box of document.querySelectorAll(".pick [data-post]")) {
      box.checked = chosen.has(box.value);
      if (box.checked) choose(driverOf(box), true);
    }
    let partial;
    for (const all of document.querySelectorAll(".pick [data-all]")) {
      const members = driversOf(all), on = members.filter((d) => chosen.has(d.id)).length;
      all.checked = on > 0 && on === members.length;
      all.indeterminate = on > 0 && on < members.length;
      all.disabled = !members.length;
      if (all.checked) partial ||= all.dataset.partial;
    }
    bar.hidden = !chosen.size;
    count.textContent = `${items(chosen.size)} selected${partial ? ` on this page; ${partial}` : ""}`;
    verbs.forEach((verb, i) => {
      const n = [...chosen.values()].filter((d) => d.verb === verb).length;
      actions[i].hidden = !n;
      actions[i].textContent = `${verb} (${n})`;
    });
  }
  const driverOf = (box) => ({
    id: box.value, name: box.closest("tr").querySelector(".name").textContent, ...box.closest("table").dataset, ...box.dataset,
  });
  // driversOf returns what a "Select all" checkbox stands for. A group has rows for only some of its drivers.
  function driversOf(all) {
    const table = all.closest("table"), { unlisted = "[]", root } = all.dataset;
    return [...table.querySelectorAll("[data-post]")].map(driverOf).concat(
      JSON.parse(unlisted).map(([id, name, verb, path]) => ({ id, name, verb, post: root + path, ...table.dataset })));
  }
  const choose = (d, on) => (on ? chosen.set(d.id, d) : chosen.delete(d.id));

  // The second click of a double click would answer a question, or dismiss a report, that nobody has read.
  document.addEventListener("click", (event) => {
    if (event.detail > 1 && event.target.closest("button")) event.stopPropagation();
  }, true);
  // A refresh may replace the buttons and checkboxes, so listen on the document.
  document.addEventListener("click", ({ target }) => {
    const { question } = target.dataset;
    if (question) ask(question, target.textContent, [{ ...target.dataset }]);
    if (target.matches("[data-backfill] > button")) askBackfill({ ...target.parentNode.dataset }, target.value === "failed");
  });
  document.addEventListener("change", ({ target }) => {
    if (!target.closest(".pick")) return;
    for (const d of "all" in target.dataset ? driversOf(target) : [driverOf(target)]) choose(d, target.checked);
    show();
  });
  document.addEventListener("keydown", (event) => { // Enter jumps to the bar, which is many tab stops away
    if (event.key !== "Enter" || !event.target.closest(".pick") || bar.hidden) return;
    event.preventDefault();
    actions.find((button) => !button.hidden).focus();
  });
  document.addEventListener("htmx:after:swap", show);
  document.body.append(bar, dialog);
  show(); // the browser may have restored checkboxes from an earlier visit
})();
