/** A rule of what a pod gets when it asks: a manifest, and lines that a user types, with the output of each. */
import type { Test } from 'tap';
import { type Cluster, type Output, runCommand } from '../../../e2e/support/cluster.ts';
import { until } from '../../../e2e/support/until.ts';

export type RuntimeName = 'process' | 'sandbox' | 'containerd';

export interface Rule {
  /** A sentence. */
  readonly name: string;
  /** Default: every runtime. On containerd the image has only the programs of busybox. */
  readonly on?: readonly RuntimeName[];
  /** YAML; its objects go to a namespace of the rule's own. */
  readonly manifest?: string;
  /** Each is tried until it prints this: what a cluster does takes a moment. */
  readonly steps: readonly (readonly [line: string, printed: RegExp])[];
  /** The exit code of each step. Default: 0. */
  readonly code?: number;
  /** The time that a line may take. Default: 30 s. */
  readonly lineSeconds?: number;
}

export interface RuleBench {
  readonly cluster: Cluster;
  readonly kubectl: string;
  /** Stands in for the image `none`, with which containers run the machine's programs. */
  readonly image: string;
}

let count = 0;

/** Nothing changes any more after this, milliseconds: then a wrong output is wrong. */
const timeoutMs = 80_000;
/** Each attempt starts kubectl, which takes a tenth of a second of CPU time. */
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
  await until(
    'the namespace has its account',
    async () => (await type('kubectl get serviceaccount default')).code === 0,
    retryMs,
  );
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
      retryMs,
    );
    t.match(last, { code, stdout: printed }, line, { stderr: last?.stderr });
    // Later steps would only wait for the same thing.
    if (!t.passing()) break;
  }
  if (!t.passing()) {
    const { stdout, stderr } = await type('kubectl get namespace "$NS"; kubectl get pods,events -o wide');
    t.comment(stdout + stderr);
  }
  await type('kubectl delete namespace "$NS" --wait=false');
}
