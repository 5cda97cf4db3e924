/** Enables and disables add-ons by writing their state to the ConfigMap that holds the add-on settings. */
import { addonSettings, configMaps } from '@flotilla/api';
import type { ApiClient } from './client.ts';

export async function setAddons(
  client: ApiClient,
  names: readonly string[],
  to: 'enabled' | 'disabled',
): Promise<void> {
  const resource = client.resource(configMaps);
  const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: addonSettings } as const;
  // A server-side apply without data creates the ConfigMap if it is missing, and preserves the entries that other
  // commands have set.
  await resource.patch(addonSettings, { type: 'application/apply-patch+yaml', body: object, force: true });
  const data = Object.fromEntries(names.map((name) => [name, to]));
  await resource.patch(addonSettings, { type: 'application/merge-patch+json', body: { data } });
}
