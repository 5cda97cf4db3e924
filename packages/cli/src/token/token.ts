/** Implements `flotilla token create`, `list` and `revoke`. Each function returns the text to print. */
import { OperatingError, durationMs, durationProblem, textTable } from '@flotilla/base';
import type { WaitContext } from '@flotilla/cluster';
import type { MachineRole } from '@flotilla/machines';
import { checkJoinable, createJoinString, listTokens, revokeToken } from '@flotilla/machines/tokens';
import { timeText } from '../terminal/units.ts';
import { withClient } from '../cluster-choice/with-client.ts';

export async function create(
  kubeconfig: string,
  { role, ttl, signal, waits }: Omit<WaitContext, 'clock'> & { readonly role: MachineRole; readonly ttl?: string },
): Promise<string> {
  const problem = ttl === undefined ? undefined : durationProblem(ttl);
  if (problem !== undefined) throw new OperatingError('INVALID_OPTIONS', `--ttl: ${problem}`);
  return await withClient(kubeconfig, async (api) => {
    await checkJoinable(api);
    return createJoinString({ api, role, signal, waits, ttlMs: ttl === undefined ? undefined : durationMs(ttl) });
  });
}

export async function list(kubeconfig: string): Promise<string> {
  const rows = (await withClient(kubeconfig, listTokens)).map(({ id, role, endMs, usedBy = '' }) => {
    const expires = endMs === Infinity ? 'never' : timeText(endMs);
    return [id, role, expires, usedBy];
  });
  return textTable([['ID', 'ROLE', 'EXPIRES', 'USED BY'], ...rows]);
}

export async function revoke(kubeconfig: string, token: string): Promise<string> {
  return `token ${await withClient(kubeconfig, (api) => revokeToken(api, token))} revoked`;
}
