/** The record of a cluster's enabled add-ons, which every component that is part of one follows. */
import type { ConfigMap } from './object.ts';

/** The ConfigMap that maps an add-on's name to `enabled` or `disabled`. Without such a value, the add-on has its default. */
export const addonSettings = { namespace: 'kube-system', name: 'flotilla-addons' } as const;

/** The `spec.controller` of the IngressClasses that the add-on `ingress` serves. */
export const ingressControllerName = 'flotilla.dev/ingress-controller';

export interface AddonSwitch {
  readonly name: string;
  readonly isOffByDefault?: boolean | undefined;
}

/** @param settings the ConfigMap `addonSettings`; undefined if it does not exist */
export function isAddonEnabled({ name, isOffByDefault }: AddonSwitch, settings: ConfigMap | undefined): boolean {
  const value = settings?.data?.[name];
  return isOffByDefault === true ? value === 'enabled' : value !== 'disabled';
}

/** The message for the user of a disabled add-on; undefined if it is enabled. */
export function addonProblem(addon: AddonSwitch, settings: ConfigMap | undefined): string | undefined {
  if (isAddonEnabled(addon, settings)) return undefined;
  return `the ${addon.name} add-on is disabled: \`flotilla addons enable ${addon.name}\` enables it`;
}

/** The ConfigMap from which tools such as Tilt learn the address of a local registry (KEP-1755). */
export const registryHosting = { namespace: 'kube-public', name: 'local-registry-hosting' } as const;
const registryHostingKey = 'localRegistryHosting.v1';

export function registryHostingData(host: string): Record<string, string> {
  return { [registryHostingKey]: `host: "${host}"\n` };
}

/** Reads what `registryHostingData` wrote. */
export function readRegistryHost(hosting: ConfigMap | undefined): string | undefined {
  return /^host: "(.+)"\n$/.exec(hosting?.data?.[registryHostingKey] ?? '')?.[1];
}
