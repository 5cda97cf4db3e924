/** Enables and disables add-ons. */
import { addonSettings, configMaps } from '@flotilla/api';
import type { ApiClient } from './client.ts';

export async function setAddons(
  client: ApiClient,
  names: readonly string[],
  to: 'enabled' | 'disabled',
): Promise<void> {
  const resource = client.resource(configMaps);
  const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: addonSettings } as const;
  // Applying no data creates the ConfigMap if need be, and leaves what other commands have set.
  await resource.patch(addonSettings, { type: 'application/apply-patch+yaml', body: object, force: true });
  const data = Object.fromEntries(names.map((name) => [name, to]));
  await resource.patch(addonSettings, { type: 'application/merge-patch+json', body: { data } });
}
