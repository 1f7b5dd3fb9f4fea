// Draws the Mermaid blocks of a page, in the colours of the theme that it was opened with.
for (const code of document.querySelectorAll("code.language-mermaid")) {
    const picture = document.createElement("pre");
    picture.className = "mermaid";
    picture.textContent = code.textContent;
    code.closest("pre").replaceWith(picture);
}
const dark = ["navy", "coal", "ayu"].some((theme) => document.documentElement.classList.contains(theme));
mermaid.initialize({ startOnLoad: true, theme: dark ? "dark" : "default" });
