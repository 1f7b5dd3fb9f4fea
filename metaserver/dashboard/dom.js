"use strict";
// Building the page. Names come from users: text only ever becomes text, never markup.

const byId = (id) => document.getElementById(id);

// el("td.n", "text", child, [children]...): an element with classes and children.
function el(kind, ...children) {
  const [tag, ...classes] = kind.split(".");
  const element = document.createElement(tag);
  if (classes.length) element.className = classes.join(" ");
  element.append(...children.flat(Infinity).filter((child) => child !== null && child !== undefined));
  return element;
}

function set(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

const svg = (tag, attributes, ...children) => {
  const element = set(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes);
  element.append(...children);
  return element;
};

function sameAttributes(old, next) {
  for (const { name } of [...old.attributes]) if (!next.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
}

// Text that is being typed survives a refresh, unless the page has a new value for the field.
function sameInput(old, next) {
  if (old.defaultValue !== next.defaultValue) old.value = next.value;
  Object.assign(old, { checked: next.checked, indeterminate: next.indeterminate });
}

// Gives `old` the children of `next`, and touches only what differs: what is selected or scrolled stays so.
function patch(old, next) {
  const before = [...old.childNodes];
  const after = [...next.childNodes];
  after.forEach((child, i) => {
    const there = before[i];
    if (!there) old.append(child);
    else if (there.nodeName !== child.nodeName) there.replaceWith(child);
    else if (child.nodeType !== Node.TEXT_NODE) {
      if (child.nodeName === "INPUT") sameInput(there, child);
      sameAttributes(there, child);
      patch(there, child);
    } else if (there.data !== child.data) there.data = child.data;
  });
  before.slice(after.length).forEach((child) => child.remove());
}

// Rows change places: the focus follows its link or checkbox.
function fill(element, children) {
  const focused = document.activeElement;
  const key = element.contains(focused) && ["href", "id"].find((name) => focused.hasAttribute(name));
  const target = key && `[${key}="${CSS.escape(focused.getAttribute(key))}"]`;
  patch(element, el("div", children));
  if (target && !document.activeElement.matches(target)) element.querySelector(target)?.focus({ preventScroll: true });
}
