"""The runner of the tiers, with shell commands as steps."""

import contextlib
import fcntl
import io
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import catalog
import main
import scheduler
from progress import Progress, digest_of_sources

# Leaves a process in another session, as `levee up --detach` does.
DAEMON = "setsid sh -c 'echo $$ >pid; exec sleep 600' & until [ -s pid ]; do sleep 0.01; done"


class Runner(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(contextlib.chdir(self.directory))
        self.output = self.enterContext(contextlib.redirect_stdout(io.StringIO()))

    def step(self, name, script="true", **fields):
        return scheduler.Step(name, ["sh", "-c", f"echo {name} >>ran; {script}"], **fields)

    def run_steps(self, steps, sources="old", resume="unchanged"):
        """Returns the names of the steps that ran, and the error."""
        Path("ran").write_text("")
        error = None
        try:
            main.run(steps, self.directory, Progress(self.directory, lambda: sources), resume)
        except SystemExit as ended:
            error = ended.code
        return "".join(sorted(Path("ran").read_text().split())), error

    def assert_daemon_is_gone(self):
        self.assertFalse(Path("/proc", Path("pid").read_text().strip()).exists())

    def test_an_unfinished_run_resumes_and_a_finished_one_starts_over(self):
        steps = [self.step("a"), self.step("b", "test -e fixed")]
        self.assertEqual(self.run_steps(steps), ("ab", "failed: b"))
        self.assertEqual(self.run_steps(steps), ("b", "failed: b"))
        Path("fixed").touch()
        self.assertEqual(self.run_steps(steps), ("b", None))
        self.assertEqual(self.run_steps(steps), ("ab", None))

    def test_other_targets_do_not_build_during_a_run(self):
        root = Path(main.__file__).parents[3]
        with open("test.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            for target in "quick", "check", "demo", "build", "unit-build", "clean":
                command = ["make", "-C", root, "--assume-old=deps-check", target, f"TARGET={self.directory}"]
                command += ["BUILT=", "CARGO=true"]
                done = subprocess.run(command, capture_output=True, text=True, check=False)
                self.assertNotEqual(done.returncode, 0)
                self.assertIn("tests are running", done.stderr)

    def test_results_of_other_sources_count_only_on_request(self):
        steps = [self.step("a"), self.step("b", "false")]
        self.run_steps(steps)
        self.assertEqual(self.run_steps(steps, "new", "always")[0], "b")
        self.assertIn("on other sources", self.output.getvalue())
        self.assertEqual(self.run_steps(steps, "new")[0], "ab")

    def test_a_failure_replaces_an_earlier_pass(self):
        steps = [self.step("a", "mkdir once"), self.step("b", "false")]
        self.run_steps(steps)
        self.assertEqual(self.run_steps(steps, resume="never")[0], "ab")
        self.assertEqual(self.run_steps(steps)[0], "ab")

    def test_the_digest_follows_contents_and_skips_ignored_files(self):
        subprocess.run(["git", "init", "--quiet"], check=True)
        Path(".gitignore").write_text("log")
        Path("source").write_text("1")
        before = digest_of_sources(self.directory)
        Path("log").touch()
        subprocess.run(["git", "add", "source"], check=True)
        self.assertEqual(digest_of_sources(self.directory), before)
        with mock.patch.dict("os.environ", LEVEE_MUTANT="any"):
            self.assertNotEqual(digest_of_sources(self.directory), before)
        Path("source").write_text("2")
        self.assertNotEqual(digest_of_sources(self.directory), before)

    def test_a_step_that_hangs_or_is_killed_fails(self):
        self.assertEqual(self.run_steps([self.step("a", "sleep 600", timeout_s=0.1)])[1], "failed: a")
        self.assertIn("timed out", self.output.getvalue())
        self.assertEqual(self.run_steps([self.step("b", f"{DAEMON}; kill -KILL $$")])[1], "failed: b")
        self.assert_daemon_is_gone()

    def test_a_killed_supervisor_leaves_no_daemon(self):
        self.assertEqual(self.run_steps([self.step("a", f"{DAEMON}; kill -KILL $PPID")])[1], "failed: a")
        self.assert_daemon_is_gone()

    def test_the_reason_of_pytest_is_shown(self):
        self.run_steps([self.step("a", "echo; echo \"The cluster's state:\"; echo 'E   Failed: Timeout'; false")])
        self.assertIn("Failed: Timeout", self.output.getvalue())

    def test_a_count_of_zero_is_refused(self):
        main.check_counts({"SEEDS": "10", "ROUNDS": "", "FROM": "0"})
        with self.assertRaisesRegex(main.UsageError, "SEEDS must be"):
            main.check_counts({"SEEDS": "0"})

    def test_tests_outside_the_runner_and_a_run_exclude_each_other(self):
        root = Path(main.__file__).parents[3]
        script = f". {root}/tools/dev/lib.sh; . {root}/tools/dev/test-build.sh"
        script += "; run_tests sh -c '! flock -n test.lock true'"
        command = ["env", f"CARGO_TARGET_DIR={self.directory}", "bash", "-ec", script]
        self.assertEqual(subprocess.run(command, capture_output=True, check=False).returncode, 0)
        with open("test.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self.assertIn(b"tests are running", subprocess.run(command, capture_output=True, check=False).stderr)

    def test_an_interruption_lets_steps_clean_up_and_stops_their_daemons(self):
        def interrupt(_):
            raise KeyboardInterrupt

        steps = [
            self.step("a", f"trap 'touch cleaned; exit' TERM; {DAEMON}; while :; do sleep 0.01; done"),
            self.step("b", "until [ -s pid ]; do sleep 0.01; done"),
        ]
        with self.assertRaises(KeyboardInterrupt):
            scheduler.run(steps, self.directory, interrupt)
        self.assertTrue(Path("cleaned").exists())
        self.assert_daemon_is_gone()

    def test_a_step_waits_for_its_resource_and_holds_up_no_other(self):
        steps = [
            self.step("a", "until [ -e c ]; do sleep 0.01; done; touch a", resources={"devices"}, timeout_s=300),
            self.step("b", "test -e a", resources={"devices"}),
            self.step("c", "test ! -e b.log; status=$?; touch c; exit $status"),
        ]
        self.assertEqual(self.run_steps(steps), ("abc", None))

    def test_a_step_that_skipped_a_check_runs_again(self):
        steps = [self.step("a", "echo 'SKIPPED: needs root'"), self.step("b", "false")]
        self.run_steps(steps)
        self.assertEqual(self.run_steps(steps)[0], "ab")

    def test_a_pass_during_an_edit_counts_for_neither_version(self):
        Progress(self.directory, iter(["old", "new"]).__next__).add("a")
        self.assertFalse(Progress(self.directory, lambda: "old").has_passed("a"))
        self.assertFalse(Progress(self.directory, lambda: "new").has_passed("a"))

    def test_subjects_select_steps_by_whole_words(self):
        steps = [self.step("ocfs2", subjects={"guest_iscsi"}), self.step("e2e-csi-fast"), self.step("cluster-backups")]
        self.assertEqual(main.select(steps, ""), steps)
        self.assertEqual(main.select(steps, "iscsi"), steps[:1])
        self.assertEqual(main.select(steps, "csi,backup"), steps[1:])
        with self.assertRaisesRegex(main.UsageError, "no subject 'back'.*cluster-backups"):
            main.select(steps, "csi,back")
        with self.assertRaisesRegex(main.UsageError, "names no subject"):
            main.select(steps, ",")

    def test_a_feature_without_its_test_is_reported(self):
        rows = ["| feature | test |", "| --- | --- |", "| `x` | `a` |", "| y | `a`, `b` |", "| z | none |"]
        self.assertEqual(catalog.missing_feature_tests("\n".join(rows), {"a"}), rows[3:])
