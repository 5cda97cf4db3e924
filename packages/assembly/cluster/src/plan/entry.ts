/** The description of one kind of component, in the catalog or in an add-on. */
import type { AddonSwitch } from '@flotilla/api';
import type { AnyComponent, OptionsOf } from '../manager/component.ts';
import type { CertificateSpec } from '../pki/cluster-certificates.ts';
import type { ClusterSpec } from '../spec.ts';
import type { ProcessGroup } from './groups.ts';
import type { Identity, PlanInput, Planned } from './planning.ts';

export interface CatalogEntry<C = AnyComponent, Options = object> {
  readonly kind: string;
  /** Its line in `flotilla --help`. Set for daemons, and only for them. */
  readonly summary?: string;
  /** The process that it shares on a host. Default: a daemon has its own, and the others run in the supervisor's. */
  readonly group?: ProcessGroup;
  /** Whether it reads its certificates only when it starts. */
  readonly restartsOnRenewal?: true;
  /** The add-on that it is part of. The catalog sets it. */
  readonly addon?: AddonSwitch;
  readonly load: () => Promise<C>;
  /** The users that it needs in the API server. */
  readonly identities?: (spec: ClusterSpec) => readonly Identity[];
  /** Other certificates that it needs from the cluster's CA. */
  readonly certificates?: (spec: ClusterSpec) => readonly CertificateSpec[];
  /** Plans its instances on one machine. Default: none; it is only run manually. */
  readonly plan?: (input: PlanInput) => readonly Planned<Options>[];
}

/** Checks that an entry plans the options that its component takes. */
export function entry<C extends AnyComponent>(checked: CatalogEntry<C, NoInfer<OptionsOf<C>>>): CatalogEntry {
  return checked as CatalogEntry;
}
