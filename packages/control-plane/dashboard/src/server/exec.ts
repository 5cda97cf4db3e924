/**
 * Connects a terminal to a pod's `exec` subresource over the `v5.channel.k8s.io` WebSocket protocol, in which the first
 * byte of each message is the channel number.
 */
import type { Status } from '@flotilla/api';
import { openSocket } from './request.ts';

const channels = { input: 0, status: 3, size: 4 } as const;
const command = ['sh', '-c', 'export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh'];

/** The subset of the xterm.js Terminal interface that `connectShell` uses. */
interface ShellTerminal {
  readonly cols: number;
  readonly rows: number;
  onData(listener: (text: string) => void): unknown;
  onResize(listener: () => void): unknown;
  write(output: string | Uint8Array): void;
  focus(): void;
}

/**
 * Starts a shell in the container and connects it to the terminal. When the shell ends, the reason is printed in the
 * terminal. Returns a function that disconnects without printing anything.
 */
export function connectShell(
  terminal: ShellTerminal,
  { podPath, container }: Record<'podPath' | 'container', string>,
): () => void {
  const query = new URLSearchParams({ container, stdin: 'true', stdout: 'true', tty: 'true' });
  for (const word of command) query.append('command', word);
  const socket = openSocket(`${podPath}/exec?${query.toString()}`, ['v5.channel.k8s.io']);
  socket.binaryType = 'arraybuffer';
  const send = (channel: number, text: string): void => {
    if (socket.readyState === WebSocket.OPEN)
      socket.send(new TextEncoder().encode(String.fromCharCode(channel) + text));
  };
  const sendSize = (): void => send(channels.size, JSON.stringify({ Width: terminal.cols, Height: terminal.rows }));
  terminal.onData((text) => send(channels.input, text));
  terminal.onResize(sendSize);

  // This message is shown if the socket never opens. It names the likely causes, because browsers do not expose why a
  // WebSocket was rejected.
  let exitMessage =
    'Could not open a shell: the container must be running, and you need permission to create pods/exec.';
  socket.onopen = () => {
    exitMessage = 'The connection was lost.';
    sendSize();
    terminal.focus();
  };
  socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
    const message = new Uint8Array(data);
    const bytes = message.subarray(1);
    if (message[0] !== channels.status) terminal.write(bytes);
    else if (bytes.length > 0)
      exitMessage = (JSON.parse(new TextDecoder().decode(bytes)) as Status).message ?? 'The shell exited.';
  };
  socket.onclose = () => terminal.write(`\r\n${exitMessage}`);

  return () => {
    socket.onclose = null;
    socket.close();
  };
}
