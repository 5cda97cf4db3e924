/**
 * A component that runs a single-member store. The store keeps its data in memory and requires a client certificate.
 */
import { startStore } from '@flotilla/store-server/embedded';
import type { StoreTlsFiles } from '../spec.ts';
import type { Component } from '../manager/component.ts';

export const memoryStore: Component<StoreTlsFiles> = {
  async start({ authority, certificate = '', key = '' }) {
    const store = await startStore({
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
    const storeEndpoints = store.endpoints.map((endpoint) => `https://${endpoint}`);
    return { close: () => store.close(), outputs: { storeEndpoints } };
  },
};
