// Logging in and out. An open cluster needs neither.
//
// A session ends with a reload, so that nothing of the cluster stays in the page or arrives later.

const REASON_KEY = "levee-logout-reason";

const mayOperate = () => ["operator", "admin"].includes(known.session?.role);
const isClusterAdmin = () => known.session?.role === "admin" && !isConfined();
const needsLogin = () => !byId("login").hidden;

function beginSession(session) {
  known.session = session;
  byId("user").textContent = `${session.name} (${session.role}${isConfined() ? ` in ${session.project}` : ""})`;
  byId("user").title = byId("user").textContent;
  byId("account").hidden = !savedToken();
  // A link cannot carry the token.
  for (const raw of document.querySelectorAll("footer a")) raw.hidden = Boolean(savedToken());
}

function endSession(reason) {
  sessionStorage.removeItem(TOKEN_KEY);
  sessionStorage.setItem(REASON_KEY, reason);
  location.reload();
}

// The server has answered with status 401.
function askForLogin(error) {
  if (savedToken()) return endSession(`You were logged out. ${sentence(error.message)}`);
  if (needsLogin()) return;
  // The cluster was secured while this page was open. A token is never sent without TLS.
  if (location.protocol !== "https:") return location.replace(location.href.replace("http:", "https:"));
  if (known.session) return location.reload();
  byId("title").textContent = "Log in";
  document.title = "Log in – Levee";
  byId("login").hidden = false;
  fill(byId("login-error"), prose(sessionStorage.getItem(REASON_KEY) ?? ""));
  byId("token").focus();
}

async function logIn() {
  const token = byId("token").value.trim();
  try {
    if (!/^[!-~]+$/.test(token)) throw new Error("this is not a token: paste it without any other text");
    const session = await request("GET", "/v1/session", { token });
    sessionStorage.setItem(TOKEN_KEY, token);
    sessionStorage.removeItem(REASON_KEY);
    beginSession(session);
    byId("login").reset();
    byId("login").hidden = true;
    byId("title").focus();
  } catch (error) {
    fill(byId("login-error"), prose(sentence(error.message)));
    byId("token").select();
  }
}

byId("logout").addEventListener("click", () => endSession(""));
