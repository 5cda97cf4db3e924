/**
 * A component that runs a single-member store. The store keeps its data in memory and requires a client certificate.
 */
import { startBrain } from '@flotilla/store-server/embedded';
import type { StoreTlsFiles } from '../../spec.ts';
import type { Component } from '../../manager/component.ts';

export const memoryBrain: Component<StoreTlsFiles> = {
  async start({ authority, certificate = '', key = '' }) {
    const brain = await startBrain({
      flags: {
        'cert-file': certificate,
        'key-file': key,
        'trusted-ca-file': authority,
        'client-cert-auth': true,
        // The limits are high because tests restore a whole snapshot in one transaction.
        'max-txn-ops': 1_000_000,
        'max-request-bytes': 1024 ** 3,
      },
    });
    const storeEndpoints = brain.endpoints.map((endpoint) => `https://${endpoint}`);
    return { close: () => brain.close(), outputs: { storeEndpoints } };
  },
};
