/** Returns true for the spellings of "true" that Docker accepts in flags and variables. */
export const meansTrue = (text: string | undefined): boolean => /^(1|t|true)$/i.test(text ?? '');
