/**
 * The bootstrap signer controller. It signs the kubeconfig in the ConfigMap `kube-public/cluster-info` with every
 * bootstrap token that is enabled for signing. A joining machine that knows only a token can check the signature to
 * verify that it has reached the right cluster.
 */
import {
  type BootstrapToken,
  type Secret,
  parseBootstrapToken,
  clusterInfoSignature,
  configMaps,
  deepEqual,
  secrets,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';

const clusterInfo = 'kube-public/cluster-info';
const signaturePrefix = 'jws-kubeconfig-';

function signingToken(secret: Secret, nowMs: number): BootstrapToken | undefined {
  const { name, namespace } = secret.metadata;
  const token = namespace === 'kube-system' ? parseBootstrapToken(secret) : undefined;
  if (!token || !/^[a-z0-9]{6}$/.test(token.id) || name !== `bootstrap-token-${token.id}`) return undefined;
  return token.secret !== '' && token.maySign && token.endMs > nowMs ? token : undefined;
}

export const bootstrapSigner: ControllerDefinition = {
  name: 'bootstrap-signer-controller',
  serviceAccount: 'bootstrap-signer',
  isOffByDefault: true,
  workers: 1,
  reads: [configMaps, secrets],
  register({ caches, client, clock, enqueueOn }) {
    enqueueOn(configMaps, (map) => (keyOf(map) === clusterInfo ? [clusterInfo] : []));
    enqueueOn(secrets, (secret) => (parseBootstrapToken(secret) ? [clusterInfo] : []));
    return async (key, signal) => {
      const map = caches.of(configMaps).get(key);
      const { kubeconfig } = map?.data ?? {};
      if (!map || kubeconfig === undefined) return undefined;
      const nowMs = clock.wallMs();
      const tokens = caches
        .of(secrets)
        .list()
        .flatMap((secret) => signingToken(secret, nowMs) ?? []);
      const data = Object.fromEntries([
        ...Object.entries(map.data ?? {}).filter(([name]) => !name.startsWith(signaturePrefix)),
        ...tokens.map((token) => [signaturePrefix + token.id, clusterInfoSignature(kubeconfig, token)] as const),
      ]);
      if (!deepEqual(data, map.data)) await client.resource(configMaps).update({ ...map, data }, { signal });
      const firstEndMs = Math.min(...tokens.map(({ endMs }) => endMs));
      return firstEndMs < Infinity ? { requeueAfterMs: firstEndMs - nowMs } : undefined;
    };
  },
};
