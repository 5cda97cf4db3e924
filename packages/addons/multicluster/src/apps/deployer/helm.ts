/**
 * This file runs Helm (3.13 or later) in a private temporary directory that holds its credentials. Passwords are never
 * passed as command-line arguments.
 */
import { mkdtemp, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  OperatingError,
  errorMessageOf,
  redact,
  findTemporaryDirectory,
  removeOwnTree,
  stringifyExactJson,
} from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { parseYamlStream } from '@flotilla/base/parse-yaml';
import { readTextFile } from '@flotilla/base/text-file';
import type { ChartSpec } from '../kinds/objects.ts';
import { parseYaml } from '../kinds/yaml.ts';

export interface HelmAccess {
  /** Returns a kubeconfig for the child cluster. */
  readonly kubeconfig: () => object | Promise<object>;
  /** The Helm executable. Default: `helm`, looked up on the PATH. */
  readonly helm?: string | undefined;
}

export interface Credentials {
  readonly username: string;
  readonly password: string;
}

export interface Helm {
  /**
   * Runs Helm with these arguments and standard input, and returns its standard output.
   * @throws OperatingError `HELM_FAILED` if Helm cannot be started or exits with an error
   */
  run(args: readonly string[], input?: string): Promise<string>;
  /**
   * Logs in to the chart's repository if there are credentials, and returns the Helm arguments that identify the chart.
   */
  locate(spec: ChartSpec, credentials: Credentials | undefined): Promise<readonly string[]>;
  /**
   * Returns the documents in the `crds` folders of a chart and its subcharts.
   * @param chart the result of `locate`
   */
  readDefinitions(chart: readonly string[]): Promise<readonly unknown[]>;
}

/** Returns the key under which Helm looks for a registry's credentials. */
const loginKey = (host: string): string =>
  /^(?:index[.]|registry-1[.])?docker[.]io$/i.test(host) ? 'https://index.docker.io/v1/' : host;

const definitionFile = /^[^/]+(?:\/charts\/[^/]+)*\/crds\/.+[.](?:ya?ml|json)$/i;
const packedSubchart = /^[^/]+(?:\/charts\/[^/]+)+[.]tgz$/;

export async function withHelm<T>(
  { kubeconfig, helm = 'helm' }: HelmAccess,
  signal: AbortSignal,
  use: (helm: Helm) => Promise<T>,
): Promise<T> {
  const cwd = await mkdtemp(join(findTemporaryDirectory(), 'flotilla-helm-'));
  const files = { KUBECONFIG: join(cwd, '.kubeconfig'), HELM_REGISTRY_CONFIG: join(cwd, '.registry.json') };
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('HELM_'));
  const env = {
    ...Object.fromEntries(inherited),
    ...files,
    HOME: cwd,
    HELM_CACHE_HOME: join(cwd, '.cache'),
    HELM_CONFIG_HOME: join(cwd, '.config'),
  };
  const save = (path: string, value: object) => writeFile(path, stringifyExactJson(value), { mode: 0o600 });
  /**
   * The strings to redact from error messages. Helm relays a repository's errors, which may contain the credentials.
   */
  const secrets: string[] = [];

  const run: Helm['run'] = async (args, input = '') => {
    const { code, stdout, stderr } = await runProgram([helm, ...args], { cwd, env, input, signal }).catch(
      (error: unknown) => {
        throw new OperatingError('HELM_FAILED', `charts need helm on the agent's PATH: ${errorMessageOf(error)}`, {
          cause: error,
        });
      },
    );
    if (code === 0) return stdout;
    const problem = redact(stderr, secrets).trim().slice(-900) || 'killed';
    throw new OperatingError('HELM_FAILED', `helm ${args[0]}: ${problem}`);
  };

  const locate: Helm['locate'] = async ({ repo, chart, version = '', plainHTTP = false }, credentials) => {
    if (credentials) secrets.push(credentials.password, `${credentials.username}:${credentials.password}`);
    const flags = [`--version=${version}`, `--plain-http=${plainHTTP}`];
    if (repo.startsWith('oci:')) {
      const auth = credentials && Buffer.from(`${credentials.username}:${credentials.password}`).toString('base64');
      if (auth) await save(files.HELM_REGISTRY_CONFIG, { auths: { [loginKey(new URL(repo).host)]: { auth } } });
      return [`${repo.replace(/\/$/, '')}/${chart}`, ...flags];
    }
    if (!credentials) return [chart, `--repo=${repo}`, ...flags];
    await run(
      ['repo', 'add', 'source', repo, `--username=${credentials.username}`, '--password-stdin'],
      credentials.password,
    );
    return [`source/${chart}`, ...flags];
  };

  // The files are read one by one, because `helm show crds` of Helm 3 joins them without a separator.
  const readDefinitions: Helm['readDefinitions'] = async (chart) => {
    const directory = await mkdtemp(join(cwd, '.chart-'));
    await run(['pull', ...chart, '--untar', `--untardir=${directory}`]);
    const documents: unknown[] = [];
    for (const name of (await readdir(directory, { recursive: true })).toSorted()) {
      const file = join(directory, name);
      if (definitionFile.test(name)) documents.push(...parseYaml(readTextFile(file)));
      // `helm package` unpacks subcharts. For one that is still packed, joined files fail as repeated keys.
      else if (packedSubchart.test(name))
        documents.push(...parseYamlStream(await run(['show', 'crds', file])).map(({ value }) => value));
    }
    return documents;
  };

  try {
    await save(files.KUBECONFIG, await kubeconfig());
    return await use({ run, locate, readDefinitions });
  } finally {
    await removeOwnTree(cwd);
  }
}

const switched = (switches: Readonly<Record<string, boolean | undefined>>): readonly string[] =>
  Object.keys(switches)
    .filter((name) => switches[name])
    .map((name) => `--${name}`);

/** Returns the flags that Helm's `install`, `upgrade`, `rollback` and `uninstall` have in common. */
export function commonFlags({
  targetNamespace,
  timeoutSeconds,
  wait,
  waitForJob,
  disableHooks,
}: ChartSpec): readonly string[] {
  return [
    `--namespace=${targetNamespace}`,
    `--timeout=${timeoutSeconds}s`,
    ...switched({ wait: wait || waitForJob, 'no-hooks': disableHooks }),
  ];
}

/** Returns true if a failed installation or upgrade is to be undone. The agent does that itself, without `--atomic`. */
export function isAtomic(spec: ChartSpec, { isInstall }: { readonly isInstall: boolean }): boolean {
  return (isInstall ? spec.atomic : spec.upgradeAtomic) === true;
}

export function deployFlags(
  spec: ChartSpec,
  { isInstall, isHelm3 }: { readonly isInstall: boolean; readonly isHelm3: boolean },
): readonly string[] {
  const own = switched({
    'wait-for-jobs': spec.waitForJob,
    'skip-crds': spec.skipCRDs,
    'create-namespace': isInstall && spec.createNamespace,
    replace: isInstall && spec.replace,
    // Without `--reset-values`, an upgrade with no values would keep the previous release's values.
    'reset-values': !isInstall,
    wait: isAtomic(spec, { isInstall }),
  });
  return [...own, ...updateFlags(spec, { isInstall, isHelm3 })];
}

/** Returns the flags that say how an installation, an upgrade or a rollback writes objects. */
export function updateFlags(
  spec: ChartSpec,
  { isInstall = false, isHelm3 }: { readonly isInstall?: boolean; readonly isHelm3: boolean },
): readonly string[] {
  return switched({
    [isHelm3 ? 'force' : 'force-replace']: !isInstall && spec.force,
    // Helm 4 uses server-side apply unless it replaces objects. Without `--force-conflicts`, any drift would then make
    // the upgrade fail.
    [`server-side=${!spec.force}`]: !isHelm3,
    'force-conflicts': !isHelm3 && !spec.force,
  });
}
