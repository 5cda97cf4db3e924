/** Keeps the old names of a node's labels equal to the current ones, for old node selectors. */
import type { Node, StringMap } from '@flotilla/api';

const oldNames: Readonly<Record<string, string>> = {
  'kubernetes.io/os': 'beta.kubernetes.io/os',
  'kubernetes.io/arch': 'beta.kubernetes.io/arch',
};

/** The node's labels as they should be; undefined when they are so already. */
export function withArchitectureLabels({ metadata }: Node): StringMap | undefined {
  const { labels = {} } = metadata;
  const missing = Object.entries(oldNames).flatMap(([name, oldName]) => {
    const value = labels[name];
    return value === undefined || labels[oldName] === value ? [] : [[oldName, value] as const];
  });
  return missing.length === 0 ? undefined : { ...labels, ...Object.fromEntries(missing) };
}
