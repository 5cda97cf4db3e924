/**
 * Defines and runs a "rule", which is a test case for a pod feature: a manifest, and shell commands with the output
 * that each must print.
 */
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type Cluster, type Output, runCommand } from '../../../support/cluster.ts';

export type RuntimeName = 'process' | 'sandbox' | 'containerd';

export interface Rule {
  /** The title of the test, as a sentence. */
  readonly name: string;
  /**
   * The runtimes on which the test case runs. Default: all. On containerd, the image contains only the busybox
   * programs.
   */
  readonly on?: readonly RuntimeName[];
  /** A YAML manifest that is applied before the steps, in a namespace that is created for this test case. */
  readonly manifest?: string;
  /**
   * The shell commands to run, each with its expected output. A command is retried until its output matches, because
   * the cluster acts asynchronously.
   */
  readonly steps: readonly (readonly [line: string, printed: RegExp])[];
  /** The exit code that every step must have. Default: 0. */
  readonly code?: number;
  /** The timeout for one run of a command, in seconds. Default: 30. */
  readonly lineSeconds?: number;
}

export interface RuleBench {
  readonly cluster: Cluster;
  readonly kubectl: string;
  /**
   * The image that replaces `image: none` in manifests. If this value is also `none`, containers run the host's
   * programs.
   */
  readonly image: string;
}

let count = 0;

/** How long a step is retried, in milliseconds. After this time, a wrong output fails the test. */
const timeoutMs = 80_000;
/**
 * The pause between two attempts of a step, in milliseconds. It is long because each attempt starts kubectl, which
 * costs about 0.1 s of CPU time.
 */
const retryMs = 400;

export async function checkRule(
  t: Test,
  { name, manifest, steps, code = 0, lineSeconds = 30 }: Rule,
  bench: RuleBench,
): Promise<void> {
  const { cluster, kubectl, image } = bench;
  const namespace = `rule-${++count}`;
  const env = {
    ...process.env,
    HOME: cluster.directory,
    KUBECONFIG: cluster.kubeconfig,
    KUBECTL: kubectl,
    NS: namespace,
    IMAGE: image,
  };
  const type = (line: string, input = ''): Promise<Output> => {
    const shell = 'kubectl() { command "$KUBECTL" --namespace="$NS" "$@"; }';
    const script = `${shell}\nexport -f kubectl\n${line}`;
    return runCommand('timeout', [String(lineSeconds), 'bash', '-c', script], { env, cwd: cluster.directory, input });
  };
  await type('kubectl create namespace "$NS"');
  await until('the namespace has its account', async () => (await type('kubectl get serviceaccount default')).code, {
    equals: 0,
    pauseMs: retryMs,
  });
  const objects = manifest?.replaceAll('image: none', `image: '${image}'`);
  if (objects !== undefined) t.match(await type('kubectl apply -f -', objects), { code: 0 }, name);
  for (const [line, printed] of steps) {
    let last: Output | undefined;
    const deadline = performance.now() + timeoutMs;
    await until(
      line,
      async () => {
        last = await type(line);
        return (last.code === code && printed.test(last.stdout)) || performance.now() > deadline;
      },
      { pauseMs: retryMs },
    );
    t.match(last, { code, stdout: printed }, line, { stderr: last?.stderr });
    // Stop at the first failure, because the later steps would only time out for the same reason.
    if (!t.passing()) break;
  }
  if (!t.passing()) {
    const { stdout, stderr } = await type('kubectl get namespace "$NS"; kubectl get pods,events -o wide');
    t.comment(stdout + stderr);
  }
  await type('kubectl delete namespace "$NS" --wait=false');
}
