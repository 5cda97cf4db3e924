/** Toggle dark mode. The system decides until the user does. */
import type { VNode } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';

export function ThemeSwitch(): VNode {
  const [chosen, setChosen] = useState(() => localStorage.getItem('theme') ?? '');
  useLayoutEffect(() => {
    document.documentElement.style.colorScheme = chosen;
    localStorage.setItem('theme', chosen);
  }, [chosen]);
  const toggle = (): void => {
    const isDark = chosen === '' ? matchMedia('(prefers-color-scheme: dark)').matches : chosen === 'dark';
    setChosen(isDark ? 'light' : 'dark');
  };
  return (
    <button aria-label="Toggle dark mode" title="Toggle dark mode" onClick={toggle}>
      ◐
    </button>
  );
}
