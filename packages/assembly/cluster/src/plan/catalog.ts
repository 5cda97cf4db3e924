/**
 * Defines the catalog, which lists the components of one type of cluster. Each type of cluster builds its catalog by
 * taking entries from `standard-components.ts`, extending those that need more options or dependencies, and adding its
 * own entries.
 *
 * A component's code is loaded only in the process that runs it.
 */
import type { AddonSwitch } from '@flotilla/api';
import type { AnyComponent, OptionsOf } from '../manager/component.ts';
import type { CertificateSpec } from '../pki/cluster-certificates.ts';
import type { ClusterSpec } from '../spec.ts';
import type { ComponentPlan, Identity, PlanInput, Planned } from './planning.ts';

/**
 * Describes one kind of component. Its credentials and its start and stop order are derived from this entry.
 */
export interface CatalogEntry<Spec extends ClusterSpec = ClusterSpec, Options = object> {
  readonly kind: string;
  /** Whether `flotilla KIND` runs the component, so that it can have a process of its own. */
  readonly isDaemon?: true;
  /**
   * The process group in which the component runs, as a key of `Catalog.groups`. Default: a daemon runs as a separate
   * process, and any other component runs in the supervisor's process.
   */
  readonly group?: string;
  /**
   * Whether the component must be restarted after a certificate renewal, because it reads its certificates only at
   * startup.
   */
  readonly restartsOnRenewal?: true;
  /** Whether this daemon runs only while another component demands it with `setDemand`. It then always has a process of its own. */
  readonly runsOnDemand?: true;
  /** The add-on that the component belongs to. This field is set by `addonEntries`. */
  readonly addon?: AddonSwitch;
  readonly load: () => Promise<AnyComponent>;
  /** Returns the API server users for which the component needs credentials. */
  readonly identities?: (spec: Spec) => readonly Identity[];
  /** Returns any other certificates that the component needs from the cluster's CA. */
  readonly certificates?: (spec: Spec) => readonly CertificateSpec[];
  /**
   * Plans the component's instances on one machine. Default: no instances, so the component runs only when started
   * manually.
   */
  readonly plan?: (input: PlanInput<Spec>) => readonly Planned<Options>[];
}

export interface Catalog<Spec extends ClusterSpec = ClusterSpec> {
  /** The components of this type of cluster. Those whose dependencies are ready are launched in this order. */
  readonly entries: readonly CatalogEntry<Spec>[];
  /**
   * The process groups that are used if the spec's `processes` is `grouped`, each with its dependencies on components
   * outside the group. Inside a group, components start in the order of their own dependencies.
   */
  readonly groups?: Readonly<Record<string, Pick<ComponentPlan, 'waitsFor' | 'uses'>>>;
}

/**
 * Returns the entry unchanged. It exists so that the compiler checks the planned options against the options that the
 * component accepts.
 */
export function defineCatalogEntry<C extends AnyComponent, Spec extends ClusterSpec = ClusterSpec>(
  checked: CatalogEntry<Spec, NoInfer<OptionsOf<C>>> & { readonly load: () => Promise<C> },
): CatalogEntry<Spec, OptionsOf<C>> {
  return checked;
}

/**
 * The settings that a type of cluster adds to a planned component instance. Its options override planned options of the
 * same name, and its dependencies are appended.
 */
export type Addition<Options> = Pick<Planned<Options>, 'waitsFor' | 'uses' | 'enter'> & {
  readonly options?: Partial<Options>;
};

/**
 * Returns a catalog entry that plans the same instances as `base`, and merges the result of `add` into each instance.
 */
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

/**
 * Loads the code of a component.
 * @throws Error if the kind is not in the catalog
 */
export function loadComponent({ entries }: Catalog<never>, kind: string): Promise<AnyComponent> {
  const found = entries.find((one) => one.kind === kind);
  if (!found) throw new Error(`there is no component "${kind}"`);
  return found.load();
}
