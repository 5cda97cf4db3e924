/** Tests that a node can revoke its own identity even though the API server closes its connections in the process. */
import { unauthorized } from '@flotilla/api';
import { apiUnreachable, createMemoryServer } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import t from 'tap';
import { revokeOwnNode } from '../dist/trust/enrollment.js';

function revokeWithCutConnections(count: number): Promise<void> {
  const server = createMemoryServer();
  let calls = 0;
  server.intercept = () => {
    throw calls++ < count ? new OperatingError(apiUnreachable, 'socket hang up') : unauthorized();
  };
  return revokeOwnNode(server.client(), 'w');
}

t.test(
  'revokeOwnNode retries when the API server closes its connections, and gives up if that keeps happening',
  async (t) => {
    await t.resolves(revokeWithCutConnections(2));
    await t.rejects(revokeWithCutConnections(Infinity), /socket hang up/);
  },
);
