/**
 * Finds the Ingresses that Flotilla's controller blocks, and explains why. A protection may be written on the Ingress
 * itself, on one of its Services, or on another Ingress of its host. Only objects of the same namespace count, so that
 * no tenant can block another's routes.
 */
import type { Ingress, Service } from '../object.ts';
import {
  isHostWide,
  judgeIngressAnnotations,
  listServiceProtections,
  waiverAnnotation,
  waiversOf,
} from './annotations.ts';

export interface IngressBlock {
  readonly cause: string;
  readonly remedy: string;
}

/** An ACME server fetches such a path over plain HTTP, before the host has a certificate (RFC 8555, section 8.3). */
export const isAcmeChallenge = (path: string): boolean => /^\/\.well-known\/acme-challenge\/[\w-]+$/u.test(path);

const maxNamed = 5;

const pathsOf = ({ spec }: Ingress) => (spec.rules ?? []).flatMap(({ http }) => http?.paths ?? []);

/** Returns an Ingress's hosts, each qualified with its namespace. If it has no rules, its host is the empty one. */
function hostKeysOf({ metadata, spec: { rules = [] } }: Ingress): readonly string[] {
  const hosts = rules.length === 0 ? [''] : rules.map(({ host = '' }) => host);
  return hosts.map((host) => `${metadata.namespace}/${host}`);
}

/** Returns the block of each Ingress that has one. All the Ingresses must be of a class that Flotilla serves. */
export function findIngressBlocks(
  ingresses: readonly Ingress[],
  services: readonly Service[],
): ReadonlyMap<Ingress, IngressBlock> {
  const protections = new Map(
    services.map((service) => [
      `${service.metadata.namespace}/${service.metadata.name}`,
      listServiceProtections(service),
    ]),
  );
  const blocks = new Map<Ingress, IngressBlock>();
  const hostGuards = new Map<string, { readonly owner: Ingress; readonly key: string }>();
  for (const ingress of ingresses) {
    const { blocking } = judgeIngressAnnotations(ingress);
    const block = blocking.length > 0 ? explain(ingress, summarize(blocking)) : findServiceBlock(ingress, protections);
    if (block) blocks.set(ingress, block);
    const key = blocking.find(isHostWide);
    if (key !== undefined) for (const host of hostKeysOf(ingress)) hostGuards.set(host, { owner: ingress, key });
  }
  for (const ingress of ingresses) {
    if (blocks.has(ingress) || isAcmeSolver(ingress)) continue;
    const [guard] = hostKeysOf(ingress).flatMap((host) => hostGuards.get(host) ?? []);
    if (!guard) continue;
    const subject = `${guard.key} of the Ingress ${guard.owner.metadata.name}, which applies to their whole host`;
    blocks.set(ingress, explain(ingress, subject, guard.owner));
  }
  return blocks;
}

function summarize(keys: readonly string[]): string {
  const more = keys.length > maxNamed ? ` and ${keys.length - maxNamed} more annotations` : '';
  return keys.slice(0, maxNamed).join(', ') + more;
}

function findServiceBlock(
  ingress: Ingress,
  protections: ReadonlyMap<string, readonly string[]>,
): IngressBlock | undefined {
  const backends = [ingress.spec.defaultBackend, ...pathsOf(ingress).map(({ backend }) => backend)];
  const waived = waiversOf(ingress);
  for (const name of new Set(backends.flatMap((backend) => backend?.service?.name ?? []))) {
    const key = protections.get(`${ingress.metadata.namespace}/${name}`)?.find((one) => !waived.has(one));
    if (key !== undefined) return explain(ingress, `${key} of the Service ${name}`);
  }
  return undefined;
}

function isAcmeSolver(ingress: Ingress): boolean {
  return !ingress.spec.defaultBackend && pathsOf(ingress).every(({ path = '' }) => isAcmeChallenge(path));
}

/** @param waiving the Ingress on which a waiver lifts the block */
function explain({ metadata }: Ingress, subject: string, waiving?: Ingress): IngressBlock {
  const { name } = waiving?.metadata ?? metadata;
  return {
    cause: `Ingress ${metadata.namespace}/${metadata.name} is blocked (503), because access may be restricted by an annotation that Flotilla's ingress controller does not implement: ${subject}`,
    remedy: `configure the feature in a controller that has it, such as Traefik; or, to let everybody in, list the annotations' full names, with commas, in the annotation ${waiverAnnotation} of the Ingress ${name}`,
  };
}
