// Reloads the status page every second. If the request fails, the script shows a warning, so that
// an outdated "Healthy" is not mistaken for the current state.
"use strict";

const REFRESH_INTERVAL_MS = 1000;
const TIMEOUT_MS = 4000;

// Returns true if the user has selected text or focused a link with the keyboard. Replacing the
// content would discard the selection or the focus.
function isUserInteracting() {
    return !getSelection().isCollapsed || document.querySelector("main a:focus-visible") !== null;
}

// Keeps the sections that have not changed, so that tooltips and search results remain visible.
function updateSections(main, newMain) {
    const sections = [...newMain.children];
    if (sections.length !== main.children.length) return main.replaceChildren(...sections);
    sections.forEach((section, i) => {
        if (!section.isEqualNode(main.children[i])) main.children[i].replaceWith(section);
    });
}

async function refresh() {
    let isStale = false;
    try {
        const response = await fetch(location.href, {signal: AbortSignal.timeout(TIMEOUT_MS)});
        if (!response.ok) throw new Error(response.statusText);
        const page = new DOMParser().parseFromString(await response.text(), "text/html");
        // The title contains the headline. A new headline is shown even if the user is interacting.
        if (!isUserInteracting() || page.title !== document.title) {
            updateSections(document.querySelector("main"), page.querySelector("main"));
            document.title = page.title;
        }
    } catch {
        isStale = true;
        document.title = "Not responding · assent";
    }
    document.getElementById("stale").hidden = !isStale;
    setTimeout(refresh, REFRESH_INTERVAL_MS);
}

setTimeout(refresh, REFRESH_INTERVAL_MS);
