/** Reads a passphrase: from a file, from a pipe, or from the terminal without echo. */
import { createInterface } from 'node:readline';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { readFileBytes } from '@flotilla/base/text-file';

/**
 * Reads a passphrase from the first line of `file`, or else from standard input. If `isNew` is true and the input is a
 * terminal, the user must type it twice.
 * @throws OperatingError `NO_PASSPHRASE` if the passphrase is empty, the file is unreadable, or the two entries differ
 */
export async function readPassphrase({
  file,
  isNew,
}: {
  readonly file: string | undefined;
  readonly isNew: boolean;
}): Promise<string> {
  const passphrase = file === undefined ? await ask(isNew) : firstLine(file);
  if (passphrase !== '') return passphrase;
  throw new OperatingError('NO_PASSPHRASE', 'a passphrase is needed: type it, pipe it in, or give --passphrase-file');
}

function firstLine(file: string): string {
  try {
    return readFileBytes(file).toString().split(/\r?\n/, 1)[0] ?? '';
  } catch (cause) {
    throw new OperatingError('NO_PASSPHRASE', `--passphrase-file can't be read: ${errorMessageOf(cause)}`, { cause });
  }
}

async function ask(isNew: boolean): Promise<string> {
  const { stdin: input, stderr } = process;
  // The readline interface has no output stream, so it does not echo the passphrase. Ctrl-C closes the interface.
  const terminal = createInterface({ input, terminal: input.isTTY });
  const lines = terminal[Symbol.asyncIterator]();
  const answer = async (prompt: string): Promise<string> => {
    if (input.isTTY) stderr.write(prompt);
    const line = await lines.next();
    if (input.isTTY) stderr.write('\n');
    return line.done === true ? '' : line.value;
  };
  try {
    const passphrase = await answer('Passphrase: ');
    if (!isNew || !input.isTTY || passphrase === '' || passphrase === (await answer('Passphrase again: ')))
      return passphrase;
    throw new OperatingError('NO_PASSPHRASE', 'the two passphrases differ');
  } finally {
    terminal.close();
  }
}
