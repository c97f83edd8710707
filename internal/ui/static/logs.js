// Shows the output of a task while its section is open, and continues with a driver's next attempt. Without JavaScript,
// there are links to the text. Like live.js, it polls, because a browser opens only six connections to a node.
(async () => {
  "use strict";
  const kept = 1e6, mostKept = 4 * kept; // characters; the latter while somebody is reading
  const terminal = /^[^\n]*\r(?=[^\n])|\x1b\[[\d;]*m/gm; // what a progress bar overwrites, and colors
  const start = "0-0-0"; // the position before the first byte

  // chunks yields the chunks of a response.
  async function* chunks(answer) {
    const body = answer.body.getReader(), decoder = new TextDecoder();
    try {
      for (let partial = ""; ;) {
        const { done, value } = await body.read();
        if (done) return;
        const lines = (partial + decoder.decode(value, { stream: true })).split("\n");
        partial = lines.pop();
        for (const line of lines) {
          const chunk = JSON.parse(line), data = atob(chunk.data ?? ""), bytes = new Uint8Array(data.length);
          for (let i = 0; i < data.length; i++) bytes[i] = data.charCodeAt(i);
          yield { ...chunk, bytes };
        }
      }
    } finally {
      await body.cancel();
    }
  }

  // follow fills in a section. Each step makes at most one request.
  async function* follow(section) {
    const out = section.querySelector("pre"), cut = section.querySelector(".cut"), note = section.querySelector("[role=status]");
    const task = section.parentNode.dataset; // each refresh of the page updates it
    const text = new Text(), decoder = new TextDecoder();
    let attempt = Number(task.attempt), position = "", tail = true, gap; // an executor has attempt 0
    out.replaceChildren(text);
    out.dataset.empty = "Reading…";
    out.hidden = false;

    // add changes no more of the text than it must, so that a selection stays.
    function add(more) {
      const selection = getSelection(), selected = !selection.isCollapsed && selection.containsNode(text, true);
      const follows = !selected && out.scrollTop + out.clientHeight >= out.scrollHeight - 20;
      const from = text.data.lastIndexOf("\n") + 1, line = text.data.slice(from), lines = (line + more).replace(terminal, "");
      if (lines.startsWith(line)) text.appendData(lines.slice(line.length));
      else text.replaceData(from, line.length, lines);
      if (text.length > (follows ? kept : mostKept)) {
        text.deleteData(0, text.length - kept);
        cut.hidden = false;
      }
      if (follows) out.scrollTop = out.scrollHeight;
    }
    const remark = (before, what) => `${/[^\n]$/.test(before.slice(-1)) ? "\n" : ""}[${what}]\n`;

    // read adds the output that is new, and returns whether the response was complete.
    async function read(answer) {
      let more = "";
      try {
        for await (const chunk of chunks(answer)) {
          if (chunk.end) return true;
          if (tail && chunk.position !== start) cut.hidden = false;
          if (chunk.gap && chunk.gap !== gap) more += remark(more || text.data, chunk.gap);
          more += decoder.decode(chunk.bytes, { stream: true });
          gap = chunk.bytes.length ? undefined : chunk.gap ?? gap; // an empty file has the same gap each time
          position = chunk.position;
          if (!tail && more.length > mostKept) { // too far behind: skip to the last lines
            text.data = more = position = "";
            tail = true;
            return false;
          }
          tail = false;
        }
      } finally {
        if (more) add(more);
      }
      if (answer.headers.has("X-Ha-Dispatcher-Marks-End")) throw new Error("the response was cut off");
      return true;
    }

    for (; ; yield) {
      if (attempt > Number(task.attempt)) continue; // it has not been launched
      const ended = attempt < Number(task.attempt) || "ended" in task; // if so, the next response has the rest
      const url = Object.assign(new URL(section.dataset.url, location), { username: "", password: "" }); // fetch refuses them
      if (attempt) url.searchParams.set("attempt", attempt);
      if (tail) url.searchParams.set("tail", 1000);
      try {
        // With X-Requested-With, the node does not make the browser ask for a password.
        const headers = { "X-Requested-With": "XMLHttpRequest", Accept: "application/x-ndjson", "X-Ha-Dispatcher-Position": position };
        const answer = await fetch(url, { headers, priority: "low", signal: AbortSignal.timeout(30_000) });
        if (answer.status === 401) {
          out.hidden = !text.length;
          section.querySelector(".login").hidden = false;
          return;
        }
        const problem = answer.ok ? "" : (await answer.json()).message ?? `HTTP ${answer.status}`;
        const complete = answer.ok && await read(answer), gone = ended && answer.status === 404;
        note.textContent = gone ? "" : problem;
        out.dataset.empty = answer.ok ? "No output yet" : "";
        if (answer.status === 403) return;
        if (!gone && !(ended && complete)) continue;
        add(remark(text.data, problem || `${attempt ? `attempt ${attempt}` : "the executor"} has ended`));
        if (!attempt++) return;
        position = "";
        tail = false;
      } catch {
        note.textContent = "The latest output is missing, because it could not be read. Trying again…";
      }
    }
  }

  const followers = new WeakMap(); // by open section
  document.addEventListener("toggle", ({ target }) => target.open || followers.delete(target), true);
  for (;;) {
    const began = performance.now();
    for (const section of document.hidden ? [] : document.querySelectorAll("details.log[open]")) {
      if (!followers.has(section)) followers.set(section, follow(section));
      await followers.get(section).next();
    }
    // If the agent is slow, leave the connection to other pages for a while.
    await new Promise((done) => { setTimeout(done, Math.min(1000 + 2 * (performance.now() - began), 15_000)); });
  }
})();
