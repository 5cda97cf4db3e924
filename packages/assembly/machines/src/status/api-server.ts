/** The API server of a machine, which answers `/flotilla/status` with the checks of a cluster of machines. */
import { createApiServer } from '@flotilla/cluster/apiserver';
import { requireRecord } from '../context.ts';

export const machineApiServer = createApiServer(async (context, state) => {
  const { askMembers, checkMachines } = await import('./cluster-checks.ts');
  const members = askMembers(requireRecord(state), { ...context, state });
  return checkMachines({ ...context, triesKubeletPorts: true }, () => members);
});
