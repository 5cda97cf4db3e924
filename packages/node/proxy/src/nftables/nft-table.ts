/**
 * One table of nftables. If another program changes it, its keeper has it replaced. The table outlives its process, and the next process
 * replaces it too. A replacement is one transaction unless the table is too large for that.
 */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type TableKeeper, runNft, tableRemoval, tableReplacement } from '@flotilla/linux';
import { type Command, type Part, TableContent } from './ruleset.ts';

export interface NftTable {
  /** Resolves when the table has these parts and no others. Of the calls that come during a write, only the last one is written. */
  apply(parts: readonly Part[]): Promise<void>;
  /** Deletes the table that an earlier process may have left. For the time before the first `apply`. */
  removeLeftOver(): Promise<void>;
}

export interface NftTableOptions {
  /** Family and name, e.g. `ip services`. */
  readonly table: string;
  /** The constant part of the table, in the syntax of nft. */
  readonly skeleton: string;
}

export interface TableUpkeep {
  readonly keeper: TableKeeper;
  /** True for a table that some kernels can't have. It is repaired only if its first write succeeds. Default: false. */
  readonly isOptional?: boolean;
  /** Called after each repair, to undo what the damage has caused. */
  readonly afterRepair?: () => Promise<unknown>;
}

/** The kernel's answer to a transaction that is too large for an ordinary user. */
const tooLarge = 'Message too long';

export function createNftTable({ table, skeleton }: NftTableOptions, upkeep: TableUpkeep): NftTable {
  const { keeper, isOptional = false, afterRepair } = upkeep;
  /** Undefined while the state of the table is not known. The next write then replaces the whole table. */
  let present: TableContent | undefined;
  let wanted: readonly Part[] | 'absent' = 'absent';
  let isDue = false;
  let isDamaged = false;
  let writing: Promise<void> | undefined;
  /** The most elements in one transaction, as far as is known. */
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

/** Tests whether this process may write such a table in its network, and removes the test table. @returns why it can't */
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
