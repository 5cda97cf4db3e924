/** The cells of the swap matrix. Each part is replaced by the real one among ours, and is put alone among real ones. */
import type { Maker } from '../control-plane/control-plane.ts';

const parts = ['store', 'apiserver', 'controllers', 'scheduler', 'kubelet', 'proxy', 'dns', 'ingress'] as const;

/** The maker of each part. A cluster can do without DNS and ingress. */
export type Cell = Readonly<Record<Exclude<(typeof parts)[number], AddOn>, Maker>> &
  Readonly<Record<AddOn, Maker | undefined>>;
type AddOn = 'dns' | 'ingress';

const madeBy = (maker: Maker): Cell => Object.fromEntries(parts.map((part) => [part, maker])) as Cell;

export const allReal = madeBy('real');
export const allOurs = madeBy('flotilla');
export const withoutAddOns = { dns: undefined, ingress: undefined } as const;

/** `all-real` is the oracle: a check that fails there is the test's fault. */
export const cells: Readonly<Record<string, Cell>> = {
  'all-real': allReal,
  'all-ours': allOurs,
  ...Object.fromEntries(parts.map((part) => [`real-${part}`, { ...allOurs, [part]: 'real' }])),
  ...Object.fromEntries(parts.map((part) => [`our-${part}`, { ...allReal, [part]: 'flotilla' }])),
  // `make tools` installs neither CoreDNS nor Traefik.
  'our-apiserver-without-add-ons': { ...allReal, apiserver: 'flotilla', ...withoutAddOns },
};

/** The two that cover most. */
export const ciCells: readonly string[] = ['real-apiserver', 'our-apiserver-without-add-ons'];
