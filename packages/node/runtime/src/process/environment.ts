/**
 * The environment a container's process starts with: the pod's own variables over a small base. Nothing else of the kubelet's own
 * environment gets through: it may hold secrets.
 */
import { delimiter, dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findNodeProgram } from '@flotilla/base/child-process';
import type { KeyValue } from '@flotilla/cri';
import { userName } from '@flotilla/linux';

/** Names the container in the environment of all its processes: `<runtime id>/<container id>`. */
export const markerVariable = 'FLOTILLA_CONTAINER';

const passedOn = ['PATH', 'LANG', 'LC_ALL', 'TZ', 'TMPDIR', 'SHELL'];
/** The bundle has this file beside its scripts too. */
const preloadPath = fileURLToPath(new URL('./bind-pod-address.cjs', import.meta.url));

export interface ProcessEnvironment {
  readonly envs: readonly KeyValue[];
  readonly marker: string;
  /** The pod IP, or undefined for a `hostNetwork` pod. */
  readonly address: string | undefined;
  readonly hostname: string;
  /** The container's own directory. */
  readonly home: string;
}

export function processEnvironment({ envs, marker, address, hostname, home }: ProcessEnvironment): NodeJS.ProcessEnv {
  const environment: NodeJS.ProcessEnv = {};
  for (const name of passedOn) {
    if (process.env[name] !== undefined) environment[name] = process.env[name];
  }
  // Node programs run wherever the kubelet does, however Node was installed.
  environment['PATH'] = [environment['PATH'], dirname(findNodeProgram())].filter(Boolean).join(delimiter);
  Object.assign(environment, { HOME: home, USER: userName(), HOSTNAME: hostname, CONTAINER_ROOT: home });
  if (address !== undefined) environment['POD_IP'] = address;
  for (const { key, value } of envs) environment[key] = value;
  environment[markerVariable] = marker;
  if (address !== undefined) environment['NODE_OPTIONS'] = withPreload(environment['NODE_OPTIONS']);
  return environment;
}

/** Node splits NODE_OPTIONS at spaces. A quoted part may contain them, with backslashes doubled. */
function withPreload(options: string | undefined): string {
  const quoted = preloadPath.replaceAll('\\', '\\\\').replaceAll('"', '\\"');
  const preload = `--require "${quoted}"`;
  return options === undefined || options === '' ? preload : `${preload} ${options}`;
}
