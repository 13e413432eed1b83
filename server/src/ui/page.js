// The web UI. It queries only the server that served it. Strings from objects are never interpreted as HTML.
"use strict";

const MAX_ROWS = 300; // The number of changes that are shown. Older ones are removed.
const GRAPH_POINTS = 60; // The number of samples in a graph.
const CONTEXT_LINES = 3; // Unchanged lines around a change.
const MAX_DIFF_CELLS = 4_000_000; // The maximum of old lines times new lines for a line-by-line diff.
const IDLE_TIMEOUT = 25_000; // A stream that is idle for this many milliseconds is considered lost.

const find = (selector) => document.querySelector(selector);
const state = { key: "", revision: 0, lastRevision: 0, isPaused: false, isLive: false, hasLeader: true, resource: null };

function element(tag, properties, ...children) {
  const node = document.createElement(tag);
  for (const [name, value] of Object.entries(properties ?? {})) {
    if (name === "class") node.className = value;
    else if (name in node) node[name] = value;
    else node.setAttribute(name, value);
  }
  node.append(...children.filter((child) => child !== null && child !== undefined));
  return node;
}

async function fetchJson(path, accept = "application/json") {
  const response = await fetch(path.replace(/^\//, ""), { headers: { Accept: accept }, cache: "no-store" });
  // A proxy reports its own errors as plain text.
  if (!response.ok && !response.headers.get("Content-Type")?.includes("json")) throw new Error(await response.text());
  const body = await response.json();
  if (!response.ok) throw new Error(body.message ?? response.statusText);
  return body;
}

// Allows line breaks after punctuation and between the words of a kind, because names may be long.
function breakable(text) {
  return text.split(/(?<=[./:])|(?<=[a-z])(?=[A-Z])/).flatMap((part, index) => (index === 0 ? [part] : [element("wbr"), part]));
}

const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

function formatBytes(bytes) {
  if (bytes === undefined) return "";
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  for (; bytes >= 1024 && unit < units.length - 1; unit += 1) bytes /= 1024;
  return `${unit === 0 || bytes >= 100 ? Math.round(bytes) : bytes.toFixed(1)} ${units[unit]}`;
}

// Replaces the children only if they differ, which preserves the selection and the focus.
function setChildren(parent, children) {
  const isSame = parent.children.length === children.length
    && children.every((child, index) => child.isEqualNode(parent.children[index]));
  if (!isSame) parent.replaceChildren(...children);
}

// Sets the items of a list. Those that remain keep the focus.
function setListItems(list, items) {
  if (items.length === list.children.length && items.every((item, index) => item === list.children[index])) return;
  const focused = document.activeElement;
  list.replaceChildren(...items);
  if (list.contains(focused)) focused.focus({ preventScroll: true });
}

// ---- Members ----

function showMembers(data) {
  const name = (id) => data.members.find((member) => member.id === id)?.name || id;
  const field = (label, text) => element("div", {}, element("dt", {}, label), element("dd", {}, text));
  setChildren(find("#summary"), [
    field("cluster", data.cluster),
    field("leader", data.leader === null ? "none" : name(data.leader)),
    field("term", String(data.term)),
    field("revision", String(data.revision)),
    field("oldest revision", String(Math.max(data.compacted, 1))),
    field("version", data.version),
  ]);
  const cell = (label, text, className) => element("td", { class: className ?? "", "data-label": label }, text);
  const text = (value) => (value === undefined || value === null ? "\u2013" : String(value));
  setChildren(find("#members tbody"), data.members.map((member) => element("tr", {},
    element("td", {}, member.name || member.id, member.isAsked ? element("span", { class: "tag" }, "this member") : null),
    element("td", { class: member.role === "leader" ? "leader" : member.complaint ? "error" : "" }, member.role),
    cell("term", text(member.term), "number"),
    cell("revision", text(member.revision), "number"),
    cell("lag", member.role === "leader" ? "\u2013" : text(member.lag), "number"),
    element("td", { class: "number", "data-label": "database", title: member.databaseBytes === undefined ? "" : `${formatBytes(member.databaseBytesInUse)} in use` },
      formatBytes(member.databaseBytes) || "\u2013"),
    element("td", { class: "muted" }, member.complaint ?? member.clientURLs.join(", ")),
  )));
  const alerts = new Set(data.members.flatMap((member) => member.errors ?? []));
  if (data.leader === null) alerts.add("This member has no leader: writes are unavailable, and the data shown may be stale.");
  showAlert([...alerts].join("\n"));
  state.hasLeader = data.leader !== null;
  if (state.isLive) setConnectionState("live", "live");
  showGraphs(data);
}

const samples = []; // The latest responses of `holdfast/members`, oldest first.

function showGraphs(data) {
  if (samples.at(-1)?.timeMs === data.timeMs) return;
  samples.push(data);
  if (samples.length > GRAPH_POINTS + 1) samples.shift();
  const plot = (id, unit, valueOf) => {
    const values = samples.slice(1).map((sample, index) => valueOf(samples[index], sample));
    const known = values.filter((value) => value >= 0);
    const peak = Math.max(...known, Number.MIN_VALUE);
    const points = values.flatMap((value, index) => (value >= 0 ? [`${120 * index / Math.max(values.length - 1, 1)},${31 - 30 * value / peak}`] : []));
    find(`${id} polyline`).setAttribute("points", points.join(" "));
    find(`${id} b`).textContent = known.length > 0 ? `${known.at(-1).toFixed(known.at(-1) < 100 ? 1 : 0)} ${unit}` : "\u2013";
  };
  const meanMs = (name) => (old, now) => 1000 * (now[name].seconds - old[name].seconds) / (now[name].count - old[name].count);
  plot("#write-rate", "per second", (old, now) => 1000 * (now.revision - old.revision) / (now.timeMs - old.timeMs));
  plot("#write-latency", "ms", meanMs("writes"));
  plot("#sync-latency", "ms", meanMs("syncs"));
}

function showAlert(message) {
  const target = find("#alert");
  if (target.textContent !== message) target.textContent = message;
  target.hidden = message === "";
}

function setConnectionState(text, className) {
  const target = find("#state");
  state.isLive = className === "live";
  if (state.isLive && !state.hasLeader) [text, className] = ["no leader", "leaderless"];
  target.className = className;
  if (target.textContent !== text) target.textContent = text;
}

async function pollMembers() {
  for (;;) {
    if (!document.hidden) {
      try {
        showMembers(await fetchJson("holdfast/members"));
      } catch (error) {
        if (!state.isLive) showAlert(`The server is not responding: ${error.message}`);
      }
    }
    await sleep(2000);
  }
}

// ---- Resources ----

let countsAreStale = true;

function showCounts(data) {
  const resources = [...data.kinds, { kind: "etcd keys", apiVersion: "Keys written by etcd clients", prefix: "", count: data.plain }];
  const present = resources.filter((resource) => resource.count > 0 || resource.prefix === state.resource?.prefix);
  const absent = resources.filter((resource) => !present.includes(resource));
  const list = find("#resources .resources");
  const shown = new Map([...list.children].map((item) => [item.dataset.prefix, item]));
  present.sort((a, b) => a.kind.localeCompare(b.kind));
  const items = present.map((resource) => {
    const item = shown.get(resource.prefix) ?? resourceItem(resource);
    const count = item.querySelector(".number");
    count.textContent = String(resource.count);
    return item;
  });
  setListItems(list, items);
  const details = find("#resources details");
  details.hidden = absent.length === 0;
  details.querySelector("summary").textContent = `${absent.length} without objects`;
  details.querySelector("p").textContent = absent.map((resource) => resource.kind).join(", ");
}

function resourceItem(resource) {
  const item = element("li", {});
  item.dataset.prefix = resource.prefix;
  const button = element("button", { type: "button", title: `${resource.kind} (${resource.apiVersion})`, "aria-pressed": "false" },
    element("span", { class: "kind" }, resource.kind), element("span", { class: "number" }));
  button.addEventListener("click", () => {
    state.resource = state.resource?.prefix === resource.prefix ? null : resource;
    document.querySelectorAll("#resources .resources button").forEach((other) => other.setAttribute("aria-pressed", String(other === button && state.resource !== null)));
    showObjects();
  });
  item.append(button);
  return item;
}

async function showNamespaces() {
  const select = find("#namespace");
  const selected = select.value;
  const { rows } = await fetchJson("holdfast/objects?prefix=/registry/namespaces/");
  const names = new Set(["", ...rows.map(({ name }) => name), selected]);
  setChildren(select, [...names].map((name) => element("option", { value: name }, name || "All namespaces")));
  select.value = selected;
}

// ---- Objects ----

// Returns the objects of the selected resource, or else those of all resources, that match the search.
async function fetchObjects(resource, search) {
  if (resource?.prefix === "") {
    const { keys, hasMore } = await fetchJson("holdfast/keys");
    return { rows: keys.filter((key) => key.includes(search)).map((key) => ({ key, name: key })), hasMore };
  }
  return fetchJson(`holdfast/objects?${new URLSearchParams({ prefix: resource?.prefix ?? "", namespace: find("#namespace").value, search })}`);
}

let latestObjectsRequest = 0;

async function showObjects() {
  const [resource, search] = [state.resource, find("#search").value.trim()];
  const sequence = (latestObjectsRequest += 1);
  const isHidden = resource === null && search === "";
  const data = isHidden ? { rows: [] } : await fetchObjects(resource, search).catch((error) => ({ rows: [], error }));
  if (sequence !== latestObjectsRequest) return;
  // As in kubectl, columns with a priority are only for wide output.
  const columns = (data.columns ?? []).map((column, index) => ({ ...column, index })).filter((column) => !column.priority && column.name !== "Name");
  const headings = [...(resource ? [] : ["Kind"]), "Name", ...columns.map(({ name }) => name)];
  find("#objects").hidden = isHidden;
  find("#objects-title").textContent = resource?.kind ?? "Search results";
  setChildren(find("#objects thead tr"), headings.map((heading) => element("th", { scope: "col" }, heading)));
  setChildren(find("#objects tbody"), data.rows.map((row) => element("tr", {},
    resource ? null : element("td", {}, row.kind),
    element("td", { class: "name" }, element("a", { href: toHash(row.key) }, ...breakable(displayName(row)))),
    ...columns.map(({ index }) => element("td", {}, String(row.cells?.[index] ?? ""))))));
  const note = data.hasMore ? "There are more. Search, or choose a namespace." : data.rows.length === 0 ? "No matching objects." : "";
  find("#objects .empty").textContent = data.error?.message ?? note;
}

async function pollCounts() {
  for (let tick = 0; ; tick += 1) {
    // Refresh after changes, and on every tenth tick regardless.
    if (!document.hidden && (countsAreStale || tick % 10 === 0)) {
      countsAreStale = false;
      try {
        showCounts(await fetchJson(`holdfast/counts?namespace=${encodeURIComponent(find("#namespace").value)}`));
        await Promise.all([showNamespaces(), showObjects()]);
      } catch {
        countsAreStale = true;
      }
    }
    await sleep(1000);
  }
}

// ---- Changes ----

const TYPE_LABELS = { ADDED: "+ added", MODIFIED: "~ modified", DELETED: "\u2212 deleted" };
const recentChanges = []; // Newest first.
let pending = [];
let isInitialLoad = true;

function matches(change) {
  if (![change.namespace, ""].includes(find("#namespace").value)) return false;
  const text = `${change.type} ${change.kind ?? ""} ${change.namespace ?? ""}/${change.name}`.toLowerCase();
  const words = find("#filter").value.toLowerCase().split(/\s+/).filter((word) => word && word !== "-");
  return words.every((word) => (word.startsWith("-") ? !text.includes(word.slice(1)) : text.includes(word)));
}

function timeElement(tag, text) {
  if (!text) return element(tag, { class: "muted nowrap", title: "Unknown time" }, "earlier");
  const date = new Date(text);
  const isToday = date.toDateString() === new Date().toDateString();
  return element(tag, { class: "muted nowrap", title: date.toLocaleString() }, isToday ? date.toLocaleTimeString([], { hour12: false }) : date.toLocaleDateString());
}

const displayName = (data) => (data.namespace ? `${data.namespace}/${data.name}` : data.name);

function changeRow(change) {
  const row = element("tr", {},
    timeElement("td", change.time),
    element("td", { class: `nowrap ${change.type in TYPE_LABELS ? change.type : ""}` }, TYPE_LABELS[change.type] ?? change.type),
    element("td", { title: change.apiVersion ?? "" }, ...breakable(change.kind ?? "key")),
    element("td", {}, element("a", { href: toHash(change.key, change.revision) }, ...breakable(displayName(change)))),
    element("td", { class: "number" }, String(change.revision)));
  row.dataset.key = change.key;
  row.dataset.revision = change.revision;
  row.classList.toggle("selected", change.key === state.key);
  return row;
}

function showChanges() {
  const body = find("#changes tbody");
  if (state.isPaused) {
    find("#pause").textContent = pending.length > 0 ? `Resume (${pending.length})` : "Resume";
    return;
  }
  const incoming = pending;
  pending = [];
  recentChanges.unshift(...incoming.reverse());
  recentChanges.length = Math.min(recentChanges.length, MAX_ROWS);
  const rows = incoming.slice(0, MAX_ROWS).filter(matches).map(changeRow);
  if (!isInitialLoad) rows.forEach((row) => row.classList.add("new"));
  body.prepend(...rows);
  while (body.children.length > MAX_ROWS) body.lastElementChild.remove();
  find("#changes .empty").hidden = body.children.length > 0;
  find("#changes .empty").textContent = recentChanges.length > 0 ? "No matching changes." : "No changes yet.";
}

function refilter() {
  find("#changes tbody").replaceChildren(...recentChanges.filter(matches).map(changeRow));
  showChanges();
}

let isRenderScheduled = false;
function debounce(callback) {
  if (isRenderScheduled) return;
  isRenderScheduled = true;
  setTimeout(() => {
    isRenderScheduled = false;
    callback();
  }, 60);
}

function handleChange(change) {
  // After a long disconnect, the server skips old changes. They may have included the selected object.
  const hasGap = change.type === "BOOKMARK" && state.lastRevision > 0 && change.revision > state.lastRevision;
  if (hasGap && state.key !== "") refreshHistory();
  state.lastRevision = Math.max(state.lastRevision, change.revision);
  if (change.type === "BOOKMARK") {
    debounce(showChanges);
    return;
  }
  pending.push(change);
  if (pending.length > 2 * MAX_ROWS) pending = pending.slice(-MAX_ROWS);
  countsAreStale = true;
  // An Event may explain why the object is pending.
  if (change.key === state.key || (change.kind === "Event" && !find("#object .reasons").hidden)) refreshHistory();
  debounce(showChanges);
}

// Reads the stream until it ends, fails or times out.
async function streamChanges(since) {
  const controller = new AbortController();
  const abortIfHidden = () => document.hidden && controller.abort();
  document.addEventListener("visibilitychange", abortIfHidden);
  let idleTimer = setTimeout(() => controller.abort(), IDLE_TIMEOUT);
  try {
    const response = await fetch(`holdfast/changes?since=${since}`, { signal: controller.signal, cache: "no-store" });
    if (!response.ok) throw new Error((await response.json()).message);
    setConnectionState("live", "live");
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ""; ;) {
      const { done, value } = await reader.read();
      if (done) return;
      clearTimeout(idleTimer);
      idleTimer = setTimeout(() => controller.abort(), IDLE_TIMEOUT);
      const lines = (rest + value).split("\n");
      rest = lines.pop();
      lines.filter((line) => line !== "").forEach((line) => handleChange(JSON.parse(line)));
      if (isInitialLoad) setTimeout(() => { isInitialLoad = false; }, 1000);
    }
  } finally {
    clearTimeout(idleTimer);
    controller.abort();
    document.removeEventListener("visibilitychange", abortIfHidden);
  }
}

async function watchChanges() {
  for (let delay = 500; ;) {
    if (document.hidden) {
      // A hidden tab holds no connection, because browsers allow only a few per server.
      setConnectionState("inactive", "");
      await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
      continue;
    }
    const startedAt = Date.now();
    try {
      await streamChanges(state.lastRevision);
      // The server ends each stream after a while. Reconnect immediately.
      if (Date.now() - startedAt > 10_000) continue;
    } catch {
      // The code below reports the error and retries.
    }
    if (document.hidden) continue;
    delay = Date.now() - startedAt > 10_000 ? 500 : Math.min(2 * delay, 8000);
    setConnectionState("disconnected, retrying", "disconnected");
    await sleep(delay);
  }
}

// ---- Object history ----

// Returns the URL fragment that names a key, or with `@revision:` one revision of a key.
function toHash(key, revision = "") {
  const prefix = revision !== "" || key.startsWith("@") ? `@${revision}:` : "";
  return `#${prefix}${encodeURIComponent(key).replaceAll("%2F", "/")}`;
}

function parseHash() {
  try {
    const [, revision, key] = /^(?:@(\d*):)?(.*)$/s.exec(decodeURIComponent(location.hash.slice(1)));
    return [key, Number(revision ?? 0)];
  } catch {
    return ["", 0];
  }
}

let versions = [];
let hasMore = false;
let latestRequest = 0;

async function selectObject() {
  [state.key, state.revision] = parseHash();
  document.querySelectorAll("#changes tbody tr").forEach((row) => row.classList.toggle("selected", row.dataset.key === state.key));
  versions = [];
  hasMore = false;
  find("#object .versions").replaceChildren();
  find("#object .older").hidden = true;
  find("#object .reasons").hidden = true;
  if (state.key === "") {
    find("#object-title").textContent = "Object";
    find("#object .description").textContent = "Select an object or a change to view its history.";
    return;
  }
  let isLoaded = await loadHistory("");
  // The revision that was clicked may be further back.
  for (let page = 0; isLoaded && hasMore && page < 10 && versions.at(-1).revision > state.revision && state.revision > 0; page += 1) {
    isLoaded = await loadHistory(`&before=${versions.at(-1).revision}`);
  }
  if (isLoaded && document.readyState === "complete") {
    find("#object-title").focus({ preventScroll: true });
    if (window.innerWidth <= 1080) find("#object").scrollIntoView({ block: "start" });
    find("#object .versions > .selected")?.scrollIntoView({ block: "nearest" });
  }
}

// Loads a page of versions (the latest, unless `query` selects older ones) and merges it into `versions`.
async function loadHistory(query) {
  const sequence = (latestRequest += 1);
  const key = state.key;
  let data;
  try {
    data = await fetchJson(`holdfast/history?key=${encodeURIComponent(key)}${query}`);
  } catch (error) {
    if (key === state.key) find("#object .description").textContent = error.message;
    return false;
  }
  if (key !== state.key || (sequence !== latestRequest && query === "")) return false;
  if (query !== "" || versions.length === 0) hasMore = data.hasMore;
  const known = new Set(versions.map((version) => version.revision));
  versions.push(...data.versions.filter((version) => !known.has(version.revision)));
  versions.sort((a, b) => b.revision - a.revision);
  showHistory(data);
  return true;
}

let isRefreshing = false;
function refreshHistory() {
  if (isRefreshing) return;
  isRefreshing = true;
  setTimeout(() => {
    isRefreshing = false;
    loadHistory("");
  }, 150);
}

function showHistory(data) {
  find("#object-title").replaceChildren(`${data.kind ?? "Key"} `, ...breakable(displayName(data)));
  showReasons(data);
  const description = versions.length === 0
    ? "The object does not exist, and does not appear in the retained history."
    : `${versions.length}${hasMore ? " or more" : ""} revision${versions.length === 1 && !hasMore ? "" : "s"}, newest first. History starts at revision ${Math.max(data.compacted, 1)}.`;
  find("#object .description").replaceChildren(description, document.createElement("br"), element("code", {}, data.key));
  const list = find("#object .versions");
  const shown = new Map([...list.children].map((item) => [item.dataset.id, item]));
  const selected = versions.some((version) => version.revision === state.revision) ? state.revision : versions[0]?.revision;
  // Initially, the selected version is open, or else the newest. Later, open and closed versions stay as they are.
  setListItems(list, versions.map((version, index) => {
    const older = versions[index + 1];
    const isPageEnd = older === undefined && hasMore;
    const id = `${version.revision} ${older?.revision ?? isPageEnd}`;
    return shown.get(id) ?? versionItem(version, older, version.revision === selected, id, isPageEnd);
  }));
  find("#object .older").hidden = !hasMore;
}

// ---- Readiness problems ----

// Returns the problems that an object's status reports: failing conditions and waiting containers.
function statusProblems(kind, { metadata = {}, spec = {}, status = {} }) {
  const problems = [];
  const conditions = Array.isArray(status.conditions) ? status.conditions : [];
  if (kind === "Pod") {
    if (status.phase === "Succeeded" || metadata.deletionTimestamp) return [];
    if (!spec.nodeName && !conditions.some(({ type }) => type === "PodScheduled")) problems.push("No scheduler has processed this pod yet.");
  } else if (Number.isInteger(spec.replicas)) {
    const ready = status.availableReplicas ?? status.readyReplicas ?? 0;
    if ((status.observedGeneration ?? 0) < metadata.generation) problems.push("No controller has observed the latest generation yet.");
    if (ready < spec.replicas) problems.push(`${ready} of ${spec.replicas} replicas are available.`);
  } else {
    return [];
  }
  const isFailing = ({ type, status: value }) => value === (type === "ReplicaFailure" ? "True" : "False");
  problems.push(...conditions.filter((condition) => condition.message && isFailing(condition)).map(({ type, message }) => `${type}: ${message}`));
  for (const { name, state: containerState } of [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])]) {
    if (containerState?.waiting?.reason) problems.push(`Container ${name}: ${containerState.waiting.reason}${containerState.waiting.message ? `: ${containerState.waiting.message}` : ""}`);
  }
  return problems;
}

// Returns the latest warning Events about an object and its dependents, whose names start with its name.
async function fetchWarnings(data) {
  const list = await fetchJson(`api/v1/namespaces/${encodeURIComponent(data.namespace)}/events?resourceVersion=0&limit=500&fieldSelector=type%3DWarning`);
  const isRelated = ({ involvedObject: { name } }) => name === data.name || name?.startsWith(`${data.name}-`);
  const eventTime = (event) => event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp;
  const found = list.items.filter(isRelated).sort((a, b) => Date.parse(eventTime(b)) - Date.parse(eventTime(a)));
  return found.slice(0, 3).map((event) => `${event.involvedObject.kind} ${event.involvedObject.name}: ${event.reason}: ${event.message}`);
}

async function showReasons(data) {
  const list = find("#object .reasons");
  const key = state.key;
  const object = versions[0]?.type === "DELETED" ? undefined : versions[0]?.object;
  const reasons = object ? statusProblems(data.kind, object) : [];
  if (reasons.length > 0 && data.namespace) {
    try {
      reasons.push(...await fetchWarnings(data));
    } catch {
      // Without the events, show what the status reports.
    }
    if (key !== state.key) return;
  }
  setChildren(list, [...new Set(reasons)].map((reason) => element("li", {}, reason)));
  list.hidden = reasons.length === 0;
}

// ---- Version details ----

function versionItem(version, older, isOpen, id, isPageEnd) {
  const lines = toLines(version);
  const hasOlder = older !== undefined && older.type !== "DELETED" && version.type !== "ADDED";
  const before = hasOlder ? toLines(older) : [];
  const edits = version.type === "DELETED" ? [] : diffLines(before, lines);
  const count = (kind) => edits.filter((edit) => edit.kind === kind).length;
  const hasBaseline = hasOlder || version.type === "ADDED";
  const managers = hasBaseline ? managerNames(edits.filter((edit) => edit.kind === "added").map((edit) => edit.line)) : "";
  const summary = element("summary", {},
    element("span", { class: "number" }, String(version.revision)),
    element("span", { class: version.type in TYPE_LABELS ? version.type : "" }, TYPE_LABELS[version.type] ?? version.type),
    timeElement("span", version.time),
    version.user || managers ? element("span", { class: "muted by" }, `by ${[version.user, managers].filter(Boolean).join(" with ")}`) : null,
    hasOlder && version.type !== "DELETED"
      ? element("span", { class: "size" }, element("span", { class: "plus" }, `+${count("added")}`), " ", element("span", { class: "minus" }, `\u2212${count("removed")}`))
      : null);
  const details = element("details", {}, summary);
  // Render a version only when the user expands it.
  const render = () => {
    if (!details.open || details.querySelector("pre, p")) return;
    if (version.type === "DELETED") {
      details.append(element("p", { class: "muted" }, "Deleted at this revision."));
      return;
    }
    const pre = element("pre", { tabIndex: 0 });
    const renderFull = () => pre.replaceChildren(...lines.map((line) => lineElement(line, "", "")));
    if (!hasOlder) {
      renderFull();
      if (version.type === "MODIFIED" && !isPageEnd) details.append(element("p", { class: "muted" }, "The previous version has been compacted."));
      details.append(pre);
      return;
    }
    const renderDiff = () => pre.replaceChildren(...hunks(edits));
    const button = element("button", { type: "button", class: "toggle-full", "aria-pressed": "false" }, "Show all");
    button.addEventListener("click", () => {
      const isFull = button.getAttribute("aria-pressed") !== "true";
      button.setAttribute("aria-pressed", String(isFull));
      (isFull ? renderFull : renderDiff)();
    });
    renderDiff();
    details.append(element("div", { class: "diff" }, button, pre));
  };
  details.addEventListener("toggle", render);
  details.open = isOpen;
  render();
  const item = element("li", { class: version.revision === state.revision ? "selected" : "" }, details);
  item.dataset.id = id;
  return item;
}

// ---- YAML rendering ----

const LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration";

// Returns a version as lines of YAML. Each line has the path of the field that it is in.
function toLines(version) {
  const lines = [];
  if (version.object !== undefined) {
    const object = structuredClone(version.object);
    // Omit the noise: resourceVersion (shown elsewhere), managedFields and the last-applied annotation.
    if (object?.metadata && typeof object.metadata === "object") {
      delete object.metadata.resourceVersion;
      delete object.metadata.managedFields;
      delete object.metadata.annotations?.[LAST_APPLIED_ANNOTATION];
      if (isLeaf(object.metadata.annotations ?? null)) delete object.metadata.annotations;
    }
    const entries = state.key.startsWith("/registry/") ? version.object?.metadata?.managedFields ?? [] : [];
    lines.push(...yaml(object, "", entries.map((entry) => ({ ...entry, set: entry.fieldsV1 ?? {} }))));
  } else {
    const text = version.text ?? version.base64 ?? "";
    text.split("\n").forEach((line) => lines.push({ text: line, path: "" }));
  }
  return lines;
}

const isLeaf = (value) => value === null || typeof value !== "object" || Object.keys(value).length === 0;

// `managers` are the managedFields entries that cover this value, each with its field set relative to it.
function yaml(value, path, managers) {
  if (isLeaf(value)) return leaf(value).map((text) => ({ text, path, managers: managers.filter(({ set }) => isLeaf(set) || "." in set) }));
  if (Array.isArray(value)) {
    return value.flatMap((item, index) => {
      const inner = `${path}[${typeof item?.name === "string" ? item.name : index}]`;
      return indent(yaml(item, inner, childManagers(managers, (set) => itemPathElement(item, set))), "- ", "  ");
    });
  }
  return Object.entries(value).flatMap(([name, item]) => {
    const lines = yaml(item, path === "" ? name : `${path}.${name}`, childManagers(managers, () => `f:${name}`));
    if (isLeaf(item)) {
      const [first, ...rest] = indent(lines, `${quoted(name)}: `, "  ");
      return [{ ...first, path }, ...rest];
    }
    const pad = Array.isArray(item) ? "" : "  ";
    return [{ text: `${quoted(name)}:`, path }, ...indent(lines, pad, pad)];
  });
}

// Returns the managers of a child. If no set has children, the value is atomic.
function childManagers(managers, pathElement) {
  if (managers.every(({ set }) => isLeaf(set))) return managers;
  return managers.map((entry) => ({ ...entry, set: entry.set[pathElement(entry.set)] })).filter(({ set }) => set);
}

// Returns the path element of a list item: its keys, or its value.
function itemPathElement(item, set) {
  const first = Object.keys(set).find((key) => key.startsWith("k:{"));
  if (first === undefined) return `v:${JSON.stringify(item)}`;
  return `k:${JSON.stringify(item, Object.keys(JSON.parse(first.slice(2))))}`;
}

const managerNames = (lines) => [...new Set(lines.flatMap((line) => line.managers ?? []).map((entry) => entry.manager))].join(", ");

// Renders a line, with the managers of its field on the right.
function lineElement(line, className, mark) {
  const span = element("span", { class: className }, mark + line.text);
  if (line.managers?.length > 0) {
    span.dataset.managers = managerNames([line]);
    span.title = line.managers.map((entry) => `${entry.manager}: ${entry.operation} ${entry.time ?? ""}`).join("\n");
  }
  return span;
}

const indent = (lines, first, rest) => lines.map((line, index) => ({ ...line, text: (index === 0 ? first : rest) + line.text }));

function leaf(value) {
  if (typeof value !== "string") return [JSON.stringify(value)];
  const isBlock = value.includes("\n") && !/^\s|[\u0000-\u0009\u000b-\u001f\u007f]/.test(value);
  if (!isBlock) return [quoted(value)];
  const lines = value.split("\n");
  const endsWithNewline = lines.at(-1) === "";
  if (endsWithNewline) lines.pop();
  return [endsWithNewline ? "|" : "|-", ...lines];
}

// Quotes a string if YAML would parse it as something else.
function quoted(text) {
  if (text === "(hidden)") return text; // The server's placeholder for the values of Secrets.
  const isPlain = /^[A-Za-z_./$][^\u0000-\u001f\u007f]*$/.test(text) && !/: |:$| #|\s$/.test(text)
    && !/^(true|false|null|yes|no|on|off|y|n|~|\.nan|[-+]?\.inf)$/i.test(text);
  return isPlain ? text : JSON.stringify(text);
}

// Diffs two lists of lines into unchanged, removed and added lines.
function diffLines(before, after) {
  let start = 0;
  while (start < before.length && start < after.length && before[start].text === after[start].text) start += 1;
  let end = 0;
  while (end < before.length - start && end < after.length - start
    && before.at(-1 - end).text === after.at(-1 - end).text) end += 1;
  const [oldLines, newLines] = [before.slice(start, before.length - end), after.slice(start, after.length - end)];
  const edits = after.slice(0, start).map((line) => ({ kind: "unchanged", line }));
  if (oldLines.length * newLines.length > MAX_DIFF_CELLS) {
    edits.push(...oldLines.map((line) => ({ kind: "removed", line })), ...newLines.map((line) => ({ kind: "added", line })));
  } else {
    // For each pair of positions: the length of the longest common subsequence of the remaining lines.
    const width = newLines.length + 1;
    const common = new Uint16Array((oldLines.length + 1) * width);
    for (let row = oldLines.length - 1; row >= 0; row -= 1) {
      for (let column = newLines.length - 1; column >= 0; column -= 1) {
        const cell = row * width + column;
        common[cell] = oldLines[row].text === newLines[column].text
          ? common[cell + width + 1] + 1
          : Math.max(common[cell + width], common[cell + 1]);
      }
    }
    let [row, column] = [0, 0];
    while (row < oldLines.length || column < newLines.length) {
      if (row < oldLines.length && column < newLines.length && oldLines[row].text === newLines[column].text) {
        edits.push({ kind: "unchanged", line: newLines[column] });
        row += 1;
        column += 1;
      } else if (column === newLines.length || (row < oldLines.length && common[(row + 1) * width + column] >= common[row * width + column + 1])) {
        edits.push({ kind: "removed", line: oldLines[row] });
        row += 1;
      } else {
        edits.push({ kind: "added", line: newLines[column] });
        column += 1;
      }
    }
  }
  edits.push(...after.slice(after.length - end).map((line) => ({ kind: "unchanged", line })));
  return edits;
}

// Renders the changed lines with context. Each hunk starts with the path of its first change.
function hunks(edits) {
  const isVisible = new Uint8Array(edits.length);
  edits.forEach((edit, index) => {
    if (edit.kind !== "unchanged") isVisible.fill(1, Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1);
  });
  const marks = { unchanged: " ", removed: "\u2212", added: "+" };
  const rendered = [];
  edits.forEach((edit, index) => {
    if (!isVisible[index]) return;
    if (index === 0 || !isVisible[index - 1]) {
      const first = edits.slice(index).find(({ kind }) => kind !== "unchanged");
      rendered.push(element("span", { class: "path" }, first.line.path || "object"));
    }
    rendered.push(lineElement(edit.line, edit.kind, `${marks[edit.kind]} `));
  });
  if (rendered.length === 0) rendered.push(element("span", { class: "path" }, "Only hidden fields changed: the values of a Secret, managedFields or last-applied-configuration."));
  return rendered;
}

// ---- Startup ----

find("#search").addEventListener("input", showObjects);
find("#namespace").addEventListener("change", () => {
  countsAreStale = true;
  refilter();
  showObjects();
});
find("#filter").addEventListener("input", refilter);
find("#pause").addEventListener("click", () => {
  state.isPaused = !state.isPaused;
  find("#pause").setAttribute("aria-pressed", String(state.isPaused));
  find("#pause").textContent = state.isPaused ? "Resume" : "Pause";
  showChanges();
});
find("#changes tbody").addEventListener("click", (event) => {
  const row = event.target.closest("tr");
  if (row && !event.target.closest("a")) location.hash = toHash(row.dataset.key, row.dataset.revision);
});
find("#object .older").addEventListener("click", () => loadHistory(`&before=${versions.at(-1).revision}`));
window.addEventListener("hashchange", selectObject);

selectObject();
pollMembers();
pollCounts();
watchChanges();
