/**
 * Builds the environment of a container's process in the process runtime: a small set of base variables, overridden by
 * the pod's variables. The rest of the kubelet's environment is not passed on, because it may contain secrets.
 */
import { delimiter, dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findNodeProgram } from '@flotilla/base/child-process';
import type { KeyValue } from '@flotilla/cri';
import { userName } from '@flotilla/linux';

/** The environment variable that marks all processes of a container. Its value is `<runtime id>/<container id>`. */
export const markerVariable = 'FLOTILLA_CONTAINER';

const passedOn = ['PATH', 'LANG', 'LC_ALL', 'TZ', 'TMPDIR', 'SHELL'];
/**
 * The path of the script that Node.js programs in pods preload. The relative path also works in the bundled package,
 * which has this file next to its scripts.
 */
const preloadPath = fileURLToPath(new URL('./bind-pod-address.cjs', import.meta.url));

export interface ProcessEnvironment {
  readonly envs: readonly KeyValue[];
  readonly marker: string;
  /** The pod IP, or undefined for a `hostNetwork` pod. */
  readonly address: string | undefined;
  readonly hostname: string;
  /** The container's root directory, which is used as `HOME` and `CONTAINER_ROOT`. */
  readonly home: string;
}

export function processEnvironment({ envs, marker, address, hostname, home }: ProcessEnvironment): NodeJS.ProcessEnv {
  const environment: NodeJS.ProcessEnv = {};
  for (const name of passedOn) {
    if (process.env[name] !== undefined) environment[name] = process.env[name];
  }
  // The directory of the kubelet's Node.js is appended to PATH, so that pods can run `node` however it was installed.
  environment['PATH'] = [environment['PATH'], dirname(findNodeProgram())].filter(Boolean).join(delimiter);
  Object.assign(environment, { HOME: home, USER: userName(), HOSTNAME: hostname, CONTAINER_ROOT: home });
  if (address !== undefined) environment['POD_IP'] = address;
  for (const { key, value } of envs) environment[key] = value;
  environment[markerVariable] = marker;
  if (address !== undefined) environment['NODE_OPTIONS'] = withPreload(environment['NODE_OPTIONS']);
  return environment;
}

/**
 * Prepends a `--require` of the preload script to NODE_OPTIONS. The path is quoted and its backslashes are doubled,
 * because Node.js splits NODE_OPTIONS at spaces.
 */
function withPreload(options: string | undefined): string {
  const quoted = preloadPath.replaceAll('\\', '\\\\').replaceAll('"', '\\"');
  const preload = `--require "${quoted}"`;
  return options === undefined || options === '' ? preload : `${preload} ${options}`;
}
