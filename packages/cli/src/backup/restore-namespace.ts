/** Implements `flotilla backup restore-namespace`. */
import type { NamespaceOutcome, NamespaceRestore } from '@flotilla/backup';
import { OperatingError, blankControlCharacters } from '@flotilla/base';
import { restoreNamespace } from '@flotilla/machines/maintenance';
import { type StateFlags, machineContext } from '../machine/machine.ts';
import { askYesOrNo } from '../terminal/ask.ts';
import type { ProgramContext } from '../terminal/context.ts';

export interface NamespaceRestoreFlags extends StateFlags {
  readonly backup?: string;
  readonly as?: string;
  readonly overwrite?: boolean;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

export function runNamespaceRestore(
  namespace: string,
  flags: NamespaceRestoreFlags,
  program: ProgramContext,
): Promise<void> {
  return restoreInteractively({ ...flags, namespace }, program.screen, (request) =>
    restoreNamespace(request, machineContext(flags, program)),
  );
}

/**
 * Shows the plan that `restore` makes, has the user confirm it, and reports the outcome.
 * @throws OperatingError `NOT_CONFIRMED` or `RESTORE_INCOMPLETE`
 */
export async function restoreInteractively(
  flags: Omit<NamespaceRestoreFlags, keyof StateFlags> & { readonly namespace: string },
  screen: Pick<ProgramContext['screen'], 'write'>,
  restore: (request: NamespaceRestore) => Promise<NamespaceOutcome>,
): Promise<void> {
  const { namespace, as: newName, backup, overwrite: overwrites = false, dryRun = false, yes = false } = flags;
  const confirm = async (plan: readonly string[]): Promise<boolean> => {
    screen.write(`${plan.map(blankControlCharacters).join('\n')}\n`);
    if (dryRun) return false;
    if (yes || (process.stdin.isTTY && (await askYesOrNo('Carry out this plan?')))) return true;
    throw new OperatingError('NOT_CONFIRMED', 'nothing was changed: --yes confirms the plan');
  };
  const outcome = await restore({ namespace, ...(newName !== undefined && { newName }), backup, overwrites, confirm });
  if (!outcome) return;
  const lines = outcome.problems.flatMap((text) => text.split('\n')).map(blankControlCharacters);
  if (lines.length > 0)
    throw new OperatingError('RESTORE_INCOMPLETE', ['not everything was restored:', ...lines].join('\n  '));
  screen.write(`Namespace ${namespace} is restored${newName === undefined ? '' : ` as ${newName}`}.\n`);
}
