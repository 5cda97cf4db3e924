/**
 * Manages one nftables table. If another program changes the table, the `TableKeeper` triggers a full rewrite. The
 * table stays in the kernel when the process exits, and the next process replaces it. A replacement is a single
 * transaction unless the table is too large for one.
 */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type TableKeeper, runNft, tableRemoval, tableReplacement } from '@flotilla/linux';
import { type Command, type Part, TableContent } from './ruleset.ts';

export interface NftTable {
  /**
   * Updates the table to contain exactly these parts, and resolves when they have been written. If several calls arrive
   * during a write, only the last one is written.
   */
  apply(parts: readonly Part[]): Promise<void>;
  /** Deletes the table if an earlier process has left it in the kernel. Call this only before the first `apply`. */
  removeLeftOver(): Promise<void>;
}

export interface NftTableOptions {
  /** The family and name of the nftables table, such as `ip services`. */
  readonly table: string;
  /** The chains, sets and maps that the table always has, in `nft` syntax. */
  readonly skeleton: string;
}

export interface TableUpkeep {
  readonly keeper: TableKeeper;
  /**
   * True for a table that some kernels do not support. Such a table is repaired only if its first write succeeds.
   * Default: false.
   */
  readonly isOptional?: boolean;
  /** Called after each repair of the table, to clean up the effects of the missing or changed rules. */
  readonly afterRepair?: () => Promise<unknown>;
}

/** The error text that `nft` prints when a transaction exceeds the kernel's size limit for an unprivileged user. */
const tooLarge = 'Message too long';

export function createNftTable({ table, skeleton }: NftTableOptions, upkeep: TableUpkeep): NftTable {
  const { keeper, isOptional = false, afterRepair } = upkeep;
  /**
   * The content that the table has in the kernel, or undefined if that is unknown. In that case the next write replaces
   * the whole table.
   */
  let present: TableContent | undefined;
  let wanted: readonly Part[] | 'absent' = 'absent';
  let isDue = false;
  let isDamaged = false;
  let writing: Promise<void> | undefined;
  /** The limit on elements per transaction. It is lowered each time the kernel rejects a transaction as too large. */
  let elementsMax = Infinity;

  const write = async (): Promise<void> => {
    const known = isDamaged ? undefined : present;
    [present, isDue, isDamaged] = [undefined, false, false];
    if (wanted === 'absent') return void (await runNft(tableRemoval(table)));
    const first: readonly Command[] = known ? [] : [{ text: tableReplacement(table, skeleton), elements: 0 }];
    const content = known ?? new TableContent(table);
    await runAll([...first, ...content.replace(wanted)]);
    present = content;
  };
  const runAll = async (commands: readonly Command[]): Promise<void> => {
    for (const transaction of transactions(commands, elementsMax)) {
      try {
        await runNft(transaction.map(({ text: line }) => line).join('\n'));
      } catch (error) {
        // oxlint-disable-next-line mechanisms/no-error-text -- nft has one exit code for all failures
        if (transaction.length === 1 || !errorMessageOf(error).includes(tooLarge)) throw error;
        elementsMax = Math.floor(transaction.reduce((sum, { elements }) => sum + elements, 0) / 2);
        await runAll(transaction);
      }
    }
  };
  const writeAll = async (): Promise<void> => {
    try {
      while (isDue) await kept.write(write);
    } finally {
      writing = undefined;
    }
  };
  const request = (next: typeof wanted): Promise<void> => {
    [wanted, isDue] = [next, true];
    return (writing ??= writeAll());
  };
  const kept = keeper.add(table, {
    isOptional,
    shouldExist: () => present !== undefined,
    async rewrite() {
      isDamaged = true;
      await request(wanted);
      await afterRepair?.();
    },
  });
  return { apply: request, removeLeftOver: () => request('absent') };
}

/**
 * Checks with `nft --check` whether this process can create the table in its network namespace. Nothing is changed.
 * @returns the reason why the table cannot be created, or undefined if it can
 */
export async function nftProblem({ table, skeleton }: NftTableOptions): Promise<string | undefined> {
  try {
    await runNft(tableReplacement(table, skeleton), ['--check']);
    return undefined;
  } catch (error) {
    if (error instanceof OperatingError) return error.message;
    throw error;
  }
}

function transactions(commands: readonly Command[], elementsMax: number): readonly (readonly Command[])[] {
  const parts: { commands: Command[]; elements: number }[] = [];
  for (const command of commands) {
    const last = parts.at(-1);
    if (last && last.elements + command.elements <= elementsMax) {
      last.commands.push(command);
      last.elements += command.elements;
    } else parts.push({ commands: [command], elements: command.elements });
  }
  return parts.map((part) => part.commands);
}
