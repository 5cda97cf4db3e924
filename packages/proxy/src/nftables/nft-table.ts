/**
 * One table of nftables, which only this process changes. The table outlives its process: the next process replaces it, in one transaction
 * unless the table is too large for that.
 */
import { OperatingError, messageOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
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

/** The PATH includes the directories of administration programs, which that of an ordinary user often lacks. */
export const toolEnvironment = { PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin', LC_ALL: 'C' };
/** The kernel's answer to a transaction that is too large for an ordinary user. */
const tooLarge = 'Message too long';

export function createNftTable({ table, skeleton }: NftTableOptions): NftTable {
  let present: TableContent | undefined;
  let wanted: readonly Part[] | undefined;
  let writing: Promise<void> | undefined;
  /** The most elements in one transaction, as far as is known. */
  let elementsMax = Infinity;

  const write = async (next: readonly Part[]): Promise<void> => {
    const first: readonly Command[] = present ? [] : [{ text: fresh(table, skeleton), elements: 0 }];
    const content = present ?? new TableContent(table);
    const commands = [...first, ...content.replace(next)];
    // After a failure, the state of the table is not known, so the next write replaces the whole table.
    present = undefined;
    await runAll(commands);
    present = content;
  };
  const runAll = async (commands: readonly Command[]): Promise<void> => {
    for (const transaction of transactions(commands, elementsMax)) {
      try {
        await runNft([], transaction.map(({ text: line }) => line).join('\n'));
      } catch (error) {
        if (transaction.length === 1 || !messageOf(error).includes(tooLarge)) throw error;
        elementsMax = Math.floor(transaction.reduce((sum, { elements }) => sum + elements, 0) / 2);
        await runAll(transaction);
      }
    }
  };
  const writeAll = async (): Promise<void> => {
    try {
      while (wanted) {
        const next = wanted;
        wanted = undefined;
        await write(next);
      }
    } finally {
      writing = undefined;
    }
  };
  return {
    apply(parts) {
      wanted = parts;
      return (writing ??= writeAll());
    },
    removeLeftOver: () => runNft([], removal(table)),
  };
}

/** Tests whether this process may write such a table in its network, and removes the test table. @returns why it can't */
export async function nftProblem({ table, skeleton }: NftTableOptions): Promise<string | undefined> {
  try {
    await runNft(['--check'], fresh(table, skeleton));
    return undefined;
  } catch (error) {
    if (error instanceof OperatingError) return error.message;
    throw error;
  }
}

/** The commands that delete a table. They first add it, because deleting a missing table fails. */
function removal(table: string): string {
  return `add table ${table}\ndelete table ${table}`;
}

function fresh(table: string, skeleton: string): string {
  return `${removal(table)}\ntable ${table} {\n${skeleton}\n}`;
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

/** @throws OperatingError `NFT_FAILED` */
async function runNft(flags: readonly string[], script: string): Promise<void> {
  const options = { env: toolEnvironment, input: `${script}\n` };
  const { code, stderr } = await runProgram(['nft', ...flags, '-f', '-'], options).catch((cause: unknown) => {
    throw new OperatingError('NFT_FAILED', `the program "nft" cannot be started: ${messageOf(cause)}`, { cause });
  });
  if (code === 0) return;
  const [reason = ''] = stderr.trim().split('\n');
  throw new OperatingError('NFT_FAILED', reason || `nft ended with code ${code}`);
}
