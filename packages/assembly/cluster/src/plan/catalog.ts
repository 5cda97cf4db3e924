/**
 * A catalog lists the components of one kind of cluster. Each kind writes its own: it takes entries from
 * `standard-components.ts`, extends those that need more options or dependencies there, and adds entries of its own.
 *
 * A component's code is loaded only where it runs. `packages/cli/scripts/bundle.js` reads the path in each `load`.
 */
import type { AddonSwitch } from '@flotilla/api';
import type { AnyComponent, OptionsOf } from '../manager/component.ts';
import type { CertificateSpec } from '../pki/cluster-certificates.ts';
import type { ClusterSpec } from '../spec.ts';
import type { ComponentPlan, Identity, PlanInput, Planned } from './planning.ts';

/** The description of one kind of component. Its credentials, its place in the order of start and stop, and a daemon's command follow from it. */
export interface CatalogEntry<Spec extends ClusterSpec = ClusterSpec, Options = object> {
  readonly kind: string;
  /** Its line in `flotilla --help`. Set for daemons, and only for them. */
  readonly summary?: string;
  /** The key in `Catalog.groups` of the process that it shares. Default: a daemon has its own, and the others run in the supervisor's. */
  readonly group?: string;
  /** Whether it reads its certificates only when it starts. */
  readonly restartsOnRenewal?: true;
  /** Whether this daemon runs only while another component demands it with `setDemand`. It then always has a process of its own. */
  readonly runsOnDemand?: true;
  /** The add-on that it is part of. `addonEntries` sets it. */
  readonly addon?: AddonSwitch;
  readonly load: () => Promise<AnyComponent>;
  /** The users that it needs in the API server. */
  readonly identities?: (spec: Spec) => readonly Identity[];
  /** Other certificates that it needs from the cluster's CA. */
  readonly certificates?: (spec: Spec) => readonly CertificateSpec[];
  /** Plans its instances on one machine. Default: none; it is only run manually. */
  readonly plan?: (input: PlanInput<Spec>) => readonly Planned<Options>[];
}

export interface Catalog<Spec extends ClusterSpec = ClusterSpec> {
  /** Components whose dependencies are ready are launched in this order. */
  readonly entries: readonly CatalogEntry<Spec>[];
  /**
   * The processes that components share if the spec's `processes` is `grouped`. A group depends on the components outside it as a
   * whole, and its members' own dependencies order them inside it.
   */
  readonly groups?: Readonly<Record<string, Pick<ComponentPlan, 'waitsFor' | 'uses'>>>;
}

/** Checks that an entry plans the options that its component takes. */
export function defineCatalogEntry<C extends AnyComponent, Spec extends ClusterSpec = ClusterSpec>(
  checked: CatalogEntry<Spec, NoInfer<OptionsOf<C>>> & { readonly load: () => Promise<C> },
): CatalogEntry<Spec, OptionsOf<C>> {
  return checked;
}

/** The settings that a kind of cluster adds to a planned instance. Options replace the planned ones of the same name; dependencies are added. */
export type Addition<Options> = Pick<Planned<Options>, 'waitsFor' | 'uses' | 'enter'> & {
  readonly options?: Partial<Options>;
};

/** Returns an entry that plans the same instances as `base`, each with an addition. */
export function extendEntry<Spec extends ClusterSpec, Options extends object>(
  base: CatalogEntry<ClusterSpec, Options>,
  add: (input: PlanInput<Spec>, planned: NoInfer<Options>) => Addition<NoInfer<Options>>,
): CatalogEntry<Spec, Options> {
  const plan = (input: PlanInput<Spec>) =>
    (base.plan?.(input) ?? []).map((planned) => {
      const { options, waitsFor = [], uses = [], enter = planned.enter } = add(input, planned.options);
      return {
        ...planned,
        options: { ...planned.options, ...options },
        waitsFor: [...(planned.waitsFor ?? []), ...waitsFor],
        uses: [...(planned.uses ?? []), ...uses],
        enter,
      };
    });
  return { ...base, plan };
}

/** @throws Error for a kind that is not in the catalog */
export function loadComponent({ entries }: Catalog<never>, kind: string): Promise<AnyComponent> {
  const found = entries.find((one) => one.kind === kind);
  if (!found) throw new Error(`there is no component "${kind}"`);
  return found.load();
}
