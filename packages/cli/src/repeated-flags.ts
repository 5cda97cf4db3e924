/**
 * Rejects conflicting flags. By default, commander silently keeps only the last value of a flag that is given twice.
 * With this module, a repeated flag either collects all its values or causes an error.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Command } from 'commander';

/**
 * Makes a command and all its subcommands fail if a flag would overwrite the value of an earlier flag, as in
 * `-n a -n b` or `--build --no-build`. A flag whose parser collects its values in an array may be repeated. Call this
 * function after all flags have been added.
 */
export function refuseConflictingFlags(command: Command): void {
  const earlier = new Map<string, { readonly flag: string; readonly value: unknown }>();
  for (const option of command.options) {
    const attribute = option.attributeName();
    const flag = `--${option.name()}`;
    // Commander's own listener runs before this one, so the flag's new value is already stored.
    command.on(`option:${option.name()}`, () => {
      const value: unknown = command.getOptionValue(attribute);
      const before = earlier.get(attribute);
      if (before && !keepsEarlierValue(value, before.value)) {
        command.error(
          before.flag === flag
            ? `error: option '${flag}' takes one value, but is given twice with different values`
            : `error: option '${before.flag}' cannot be used with option '${flag}'`,
        );
      }
      earlier.set(attribute, { flag, value });
    });
  }
  command.commands.forEach(refuseConflictingFlags);
}

function keepsEarlierValue(value: unknown, earlier: unknown): boolean {
  const kept = Array.isArray(value) && Array.isArray(earlier) ? value.slice(0, earlier.length) : value;
  return isDeepStrictEqual(kept, earlier);
}
