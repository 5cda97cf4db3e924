/**
 * Defines the API server component of a machine. It serves `/flotilla/status` by running the health checks for a
 * cluster of machines.
 */
import { createApiServer } from '@flotilla/cluster/apiserver';
import { requireRecord } from '../context.ts';

export const machineApiServer = createApiServer(async (context, state) => {
  const { askMembers, checkMachines } = await import('./cluster-checks.ts');
  const members = askMembers(requireRecord(state), { ...context, state });
  return checkMachines({ ...context, triesKubeletPorts: true }, () => members);
});
