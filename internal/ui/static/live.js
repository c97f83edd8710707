// Keeps the page current, and says so when it cannot; see live.go. htmx merges each refresh into the document.
(async () => {
  "use strict";
  const second = 1000, patience = 5 * second;
  const page = document.getElementById("page");
  const user = document.querySelector(".user b")?.textContent ?? "";
  let since, due = false, refreshed = performance.now(), wake;

  // tell shows the alert with this id, and hides the others. Without an id, the page is live.
  function tell(id, reason) {
    for (const alert of document.querySelectorAll(".stale")) alert.hidden = alert.id !== id;
    if (reason) document.querySelector(`#${id} span`).textContent = reason;
  }

  // With X-Requested-With, the node does not make the browser ask for a password.
  const get = (url, timeout) => fetch(url, { headers: { "X-Requested-With": "XMLHttpRequest" }, signal: AbortSignal.timeout(timeout) });

  // here returns an address of this node without credentials, which fetch refuses. The browser sends them anyway.
  const here = (link) => Object.assign(new URL(link, location), { username: "", password: "" });

  // check refreshes the page if that is due. It returns the arguments for tell, or throws if the node does not respond.
  async function check() {
    const url = here(page.dataset.live);
    if (since) url.searchParams.set("since", since);
    const answer = await get(url, patience);
    if (answer.status === 401) return ["refused"];
    const said = await answer.json();
    if (!answer.ok) return ["halted", said.message];
    if (user && !said.user) return ["refused"]; // where reads need no token, the node ignores a bad one
    if (user !== said.user) location.reload();
    since = said.since;
    const age = performance.now() - refreshed;
    due ||= said.changed || age > Number(page.dataset.maxAge);
    if (!due || age < said.minAge) return [];

    const text = await (await get(here(""), 30 * second)).text();
    if (!text.includes('<div id="page"')) return ["halted", JSON.parse(text).message];
    await htmx.swap({ text, sourceElement: page, target: page, select: "#page", swap: "outerMorph" });
    since = undefined;
    due = false;
    refreshed = performance.now();
    return [];
  }

  document.addEventListener("visibilitychange", () => wake());
  document.addEventListener("changed", () => { // by a button of this page
    due = true;
    refreshed = -Infinity;
    wake();
  });
  for (let pause = second; ;) {
    await new Promise((done) => { setTimeout(wake = done, pause); });
    if (document.hidden) continue;
    const late = setTimeout(tell, patience, "unreachable");
    const [alert, reason] = await check().catch(() => ["unreachable"]);
    clearTimeout(late);
    tell(alert, reason);
    pause = alert && alert !== "unreachable" ? patience : second;
  }
})();
