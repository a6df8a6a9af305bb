// Keeps pages up to date, shows the errors of forms without losing their text, and uploads files.
// All HTML comes from the node's templates. This script builds none from data.
"use strict";

const $ = (selector, root = document) => root.querySelector(selector);
const parse = (html) => new DOMParser().parseFromString(html, "text/html");
const address = () => location.pathname + location.search;
let events, watchdog, updated = new Date(), shown = address();

function markStale(reason) {
  const text = reason && `This page is from ${updated.toLocaleTimeString()}, and cannot be updated: ${reason}.`;
  Object.assign($("#stale"), { hidden: !reason, textContent: text ?? "" });
  document.body.classList.toggle("stale", Boolean(reason));
}

// A form that would now act on something else must not keep the focus.
const target = (form) => [...form.querySelectorAll("[type=hidden]")].map((field) => field.outerHTML).join();

// Replaces only what differs, so that focus, selections, typed text and scrolling stay.
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName === "FORM" && fresh.nodeName === "FORM" && target(old) !== target(fresh)) return old.replaceWith(fresh);
  if (old.nodeName === "DETAILS" && fresh.nodeName === "DETAILS") fresh.open = old.open;
  if (old.nodeType !== Node.ELEMENT_NODE || !old.cloneNode().isEqualNode(fresh.cloneNode())) return old.replaceWith(fresh);
  const [olds, news] = [[...old.childNodes], [...fresh.childNodes]];
  news.forEach((child, index) => (olds[index] ? patch(olds[index], child) : old.append(child)));
  olds.slice(news.length).forEach((child) => child.remove());
}

function follow() {
  events?.close();
  clearTimeout(watchdog);
  // Browsers allow six connections to a host, so hidden tabs give theirs up.
  if (document.hidden || !$("[data-live]")) return;
  const retry = (reason) => {
    markStale(reason);
    events.close();
    clearTimeout(watchdog);
    watchdog = setTimeout(follow, 3000);
  };
  const wait = () => {
    clearTimeout(watchdog);
    watchdog = setTimeout(retry, 15000, "the member does not answer");
  };
  const heard = () => {
    updated = new Date();
    markStale();
    if ($("[data-live]")) wait(); else follow();
  };
  wait();
  events = new EventSource(address());
  events.onerror = () => retry("the member does not answer, or has too many open pages");
  events.addEventListener("problem", ({ data }) => retry(data));
  events.addEventListener("same", heard);
  events.addEventListener("page", ({ data }) => {
    const page = parse(data);
    for (const old of document.querySelectorAll("[data-live]")) {
      const fresh = page.getElementById(old.id);
      if (fresh) patch(old, fresh); else old.remove();
    }
    heard();
  });
}

function complain(form, text) {
  const alert = Object.assign(document.createElement("p"), { id: "failure", className: "alert bad", role: "alert", textContent: text });
  if (form.matches(".inline, .account")) $("#stale").after(alert); else form.before(alert);
  alert.scrollIntoView({ block: "nearest" });
}

// The tab keeps an unsent comment while the person does something else, until the logout.
const draftKey = (field) => `${field.form.getAttribute("action")}#${field.name}`;
const drafts = (root = document) => root.querySelectorAll("[data-draft]");
const restoreDrafts = () => drafts().forEach((field) => (field.value ||= sessionStorage.getItem(draftKey(field)) ?? ""));
document.addEventListener("input", ({ target: field }) => field.matches("[data-draft]") && sessionStorage.setItem(draftKey(field), field.value));

function show(page, link, form) {
  const top = form.id === "reply" ? scrollY : 0;
  drafts(form).forEach((field) => sessionStorage.removeItem(draftKey(field)));
  if (form.matches(".account")) sessionStorage.clear();
  if (link) history[link === location.href ? "replaceState" : "pushState"](null, "", link);
  [document.title, document.body, shown, updated] = [page.title, page.body, address(), new Date()];
  scrollTo(0, top);
  ($("[autofocus]") ?? $("#main")).focus({ preventScroll: true });
  follow();
  restoreDrafts();
}

// A form with a file sends it as the body, and its other fields and the file's name in the query.
// Several files go one after the other, until one fails.
function send(event, sent = 0) {
  const form = event.target, request = new XMLHttpRequest(), chooser = $("[type=file]", form);
  const files = chooser?.files ?? [], file = files[sent], bar = $("progress", form);
  const fields = new URLSearchParams([...new FormData(form, event.submitter)].filter(([, value]) => !(value instanceof File)));
  if (chooser) fields.set(chooser.name, file?.name ?? "");
  const action = new URL(event.submitter?.getAttribute("formaction") ?? form.getAttribute("action"), location);
  if (file) action.search = fields;
  if (bar) request.upload.onprogress = ({ loaded, total }) => Object.assign(bar, { hidden: false, max: total, value: loaded });
  request.onloadend = () => {
    form.ariaBusy = null;
    if (bar) bar.hidden = true;
    const page = parse(request.responseText), link = request.responseURL !== action.href && request.responseURL;
    if (!request.status) complain(form, "The member does not answer. The action may or may not have happened.");
    else if (request.status < 400 && sent + 1 < files.length) return send(event, sent + 1);
    else if ($("#main", page) && (request.status < 400 || link)) show(page, link, form);
    else if (request.status === 401 && action.pathname !== "/login") complain(form, "Log in again in another tab, and then repeat this.");
    else complain(form, $("[role=alert]", page)?.textContent ?? `The member has answered with HTTP ${request.status}.`);
    if (files.length > 1) $("#failure")?.append(` The upload stopped at ${file.name}, after ${sent} of ${files.length} files.`);
  };
  $("#failure")?.remove();
  form.ariaBusy = "true";
  request.open("POST", action);
  request.send(file ?? fields);
}

document.addEventListener("submit", (event) => {
  if (event.target.getAttribute("method") !== "post") return;
  event.preventDefault();
  if (!event.target.ariaBusy) send(event);
});

// A question keeps the address of the page that has led to it.
document.addEventListener("click", (event) => {
  if (!event.target.closest("[data-cancel]")) return;
  event.preventDefault();
  location.reload();
});

document.addEventListener("click", async ({ target }) => {
  const button = target.closest("[data-copy]");
  if (!button) return;
  const fill = (event) => (event.clipboardData.setData("text/plain", button.dataset.copy), event.preventDefault());
  // Browsers offer the clipboard's API only with TLS, or on the loopback address.
  if (navigator.clipboard) await navigator.clipboard.writeText(button.dataset.copy);
  else document.addEventListener("copy", fill, { once: true }), document.execCommand("copy");
  button.ariaLabel = "Copied";
  setTimeout(() => (button.ariaLabel = "Copy"), 1500);
});

document.addEventListener("keydown", (event) => {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && event.target.matches("textarea")) {
    event.target.form.requestSubmit($("button:not(.copy)", event.target.form));
  } else if (event.key === "/" && !event.target.matches("input, textarea, select") && $("[type=search]")) {
    event.preventDefault();
    $("[type=search]").focus();
  }
});

addEventListener("popstate", () => shown === address() || location.reload());
document.addEventListener("visibilitychange", follow);
$(".sidebar [aria-current]")?.parentNode.scrollTo($(".sidebar [aria-current]").offsetLeft - 120, 0);
follow();
restoreDrafts();
