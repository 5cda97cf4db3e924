/** Opens an xterm.js terminal in the page and connects it to a shell in a container. */
import { FitAddon } from '@xterm/addon-fit';
import { Terminal } from '@xterm/xterm';
import { connectShell } from '../../server/exec.ts';

export function openShell(element: HTMLElement, target: Record<'podPath' | 'container', string>): { close(): void } {
  const terminal = new Terminal({ fontSize: 13, fontFamily: getComputedStyle(element).fontFamily });
  const fitting = new FitAddon();
  terminal.loadAddon(fitting);
  terminal.attachCustomKeyEventHandler(({ key, shiftKey }) => !(key === 'Tab' && shiftKey));
  terminal.open(element);
  const sizes = new ResizeObserver(() => fitting.fit());
  sizes.observe(element);

  const disconnect = connectShell(terminal, target);
  return {
    close() {
      disconnect();
      sizes.disconnect();
      terminal.dispose();
    },
  };
}
