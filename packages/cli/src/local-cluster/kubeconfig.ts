/**
 * Implements `flotilla kubeconfig`, which prints the administrator's kubeconfig or merges it into the user's
 * kubeconfig.
 */
import { existsSync, readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { delimiter, dirname, join, resolve, sep } from 'node:path';
import { OperatingError, shellQuote } from '@flotilla/base';
import {
  projectMarker,
  stateDirectoryAt,
  checkStateFormat,
  adminKubeconfig,
  publishKubeconfig,
  leadsElsewhere,
} from '@flotilla/cluster';
import { kubeconfigContextName, mergeKubeconfig } from '@flotilla/local-cluster';
import { pathWord } from '../cluster-choice/hints.ts';
import {
  type ClusterChoice,
  chooseLocalState,
  machineKubeconfig,
  orSharedCluster,
} from '../cluster-choice/choose-cluster.ts';
import type { ProgramContext } from '../terminal/context.ts';

export interface KubeconfigFlags extends ClusterChoice {
  /** The kubeconfig file to merge into, or true for the file that kubectl uses. */
  readonly merge?: string | true;
  readonly keepContext?: boolean;
  /** If true, the kubeconfig's absolute path is printed instead of its content. */
  readonly path?: boolean;
}

export async function runKubeconfig(flags: KubeconfigFlags, { screen, env }: ProgramContext): Promise<void> {
  const { merge, keepContext: keepsContext = false } = flags;
  const ofMachine = machineKubeconfig(flags);
  if (merge === undefined) {
    if (keepsContext) throw new OperatingError('INVALID_OPTIONS', '--keep-context needs --merge');
    const state =
      ofMachine === undefined ? chooseLocalState(orSharedCluster(flags)) : stateDirectoryAt(dirname(ofMachine));
    if (flags.path !== true) return screen.writeRaw(readFileSync(adminKubeconfig(state), 'utf8'));
    if (leadsElsewhere(state)) {
      await publishKubeconfig(state, { selects: true });
      process.stderr.write(
        `The current context of ${state.kubeconfig} had been changed, and is this cluster's again.\n`,
      );
    }
    return screen.writeRaw(`${state.kubeconfig}\n`);
  }
  if (ofMachine !== undefined) {
    throw new OperatingError(
      'INVALID_OPTIONS',
      `--merge is for local clusters: add ${stateDirectoryAt(dirname(ofMachine)).kubeconfig} to $KUBECONFIG instead`,
    );
  }
  const state = chooseLocalState(orSharedCluster(flags));
  checkStateFormat(state);
  const listed = (env['KUBECONFIG'] ?? '').split(delimiter).flatMap((path) => (path === '' ? [] : resolve(path)));
  const file =
    merge === true ? (listed.find((path) => !isGenerated(path)) ?? join(homedir(), '.kube/config')) : resolve(merge);
  if (isGenerated(file))
    throw new OperatingError('INVALID_OPTIONS', `${file} is part of a cluster's state: choose another file`);
  const context = kubeconfigContextName(state);
  const previous = (await mergeKubeconfig(state, { file, keepsContext })) ?? context;
  const say = (line: string): void => screen.write(`${line}\n`);
  say(`Context ${context} is ${keepsContext ? 'now' : 'the current one'} in ${pathWord(file)}.`);
  if (!keepsContext && previous !== context) say(`To go back: kubectl config use-context ${shellQuote(previous)}`);
  if (merge === true && listed.length > 0 && !listed.includes(file))
    say('kubectl reads that file after `unset KUBECONFIG`.');
}

/** Returns true if the file is in `.flotilla`, or in a state directory, which `destroy` removes. */
function isGenerated(file: string): boolean {
  return file.split(sep).includes(projectMarker) || existsSync(stateDirectoryAt(dirname(file)).storePki);
}
