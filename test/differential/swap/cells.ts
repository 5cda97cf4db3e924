/**
 * Defines the swap matrix, which tests that Flotilla's components are interchangeable with the upstream ("real") ones.
 * Each cell is one mixed cluster. For each component, one cell runs the real one among Flotilla's, and another runs
 * Flotilla's among the real ones.
 */
import type { Maker } from '../../support/control-plane/control-plane.ts';

const parts = ['store', 'apiserver', 'controllers', 'scheduler', 'kubelet', 'proxy', 'dns', 'ingress'] as const;

/**
 * One combination of components to test. It says for each component whether the upstream implementation or Flotilla's
 * runs. DNS and ingress may be undefined, which leaves them out.
 */
export type Cell = Readonly<Record<Exclude<(typeof parts)[number], AddOn>, Maker>> &
  Readonly<Record<AddOn, Maker | undefined>>;
type AddOn = 'dns' | 'ingress';

const madeBy = (maker: Maker): Cell => Object.fromEntries(parts.map((part) => [part, maker])) as Cell;

export const allReal = madeBy('real');
export const allOurs = madeBy('flotilla');
export const withoutAddOns = { dns: undefined, ingress: undefined } as const;

/**
 * All tested combinations of Flotilla's and upstream ("real") components, by name. `all-real` is the reference: if a
 * check fails there, the check is wrong.
 */
export const cells: Readonly<Record<string, Cell>> = {
  'all-real': allReal,
  'all-ours': allOurs,
  ...Object.fromEntries(parts.map((part) => [`real-${part}`, { ...allOurs, [part]: 'real' }])),
  ...Object.fromEntries(parts.map((part) => [`our-${part}`, { ...allReal, [part]: 'flotilla' }])),
  // This combination leaves out DNS and ingress so that it can run in CI, where `make tools` installs neither CoreDNS
  // nor Traefik.
  'our-apiserver-without-add-ons': { ...allReal, apiserver: 'flotilla', ...withoutAddOns },
};

/**
 * The two combinations of upstream and Flotilla components that CI runs. They were chosen for the widest test coverage.
 */
export const ciCells: readonly string[] = ['real-apiserver', 'our-apiserver-without-add-ons'];
