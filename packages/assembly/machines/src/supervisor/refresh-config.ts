/**
 * Validates and applies `/etc/flotilla/config.yaml` when the supervisor starts. If the file is rejected, the previous
 * config stays in effect.
 */
import { lstatSync } from 'node:fs';
import { errorMessageOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { hostEnvironment } from '@flotilla/base/daemon';
import { packageFiles } from '@flotilla/cluster';
import { acceptConfig, removeUnusedCopies } from '../config/accepted-config.ts';
import { machineConfigFile, unusedFolderWarnings } from '../config/machine-config.ts';
import { type MachineContext, requireRecord } from '../context.ts';

/**
 * Applies the config file if it is valid, and reports each of its problems and warnings.
 * @returns the first problem if the file was rejected, and undefined otherwise
 */
export async function refreshConfig(context: MachineContext): Promise<string | undefined> {
  const { state, report, signal } = context;
  for (const warning of unusedFolderWarnings(requireRecord(state).role)) report(`warning: ${warning}`);
  const problems = await acceptFile(context).catch((error: unknown) => [errorMessageOf(error)]);
  const [first, ...others] = problems;
  if (signal.aborted) return undefined;
  removeUnusedCopies(state);
  if (first === undefined) return undefined;
  for (const problem of problems) report(problem);
  report(`${machineConfigFile} is rejected, so this machine starts with its previous settings`);
  return others.length > 0 ? `${first}, and ${others.length} more` : first;
}

/**
 * Validates the config file in a child process, and saves it as the accepted config if it is valid.
 * @returns the file's problems, or an empty list if it was accepted
 */
async function acceptFile({ state, env, signal, report }: MachineContext): Promise<readonly string[]> {
  if (!lstatSync(machineConfigFile, { throwIfNoEntry: false })) {
    if (acceptConfig(state, undefined))
      report(`${machineConfigFile} is gone, so this machine starts with the default settings`);
    return [];
  }
  const command = [process.execPath, packageFiles.command, 'check-config', '--accept', '--state-dir', state.root];
  const { code, stdout, stderr } = await runProgram(command, { env: hostEnvironment(env), signal });
  const linesOf = (text: string): readonly string[] => text.split('\n').filter((line) => line !== '');
  for (const warning of linesOf(stdout)) report(warning);
  return code === 0 ? [] : linesOf(stderr.replace(/^flotilla: /gm, '').trim() || '`flotilla check-config` was killed');
}
