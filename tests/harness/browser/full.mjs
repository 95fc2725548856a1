/** `FULL=1` runs the long forms: the large fixtures, animations, and every accessibility check in both themes. */
export const FULL = process.env.FULL === '1';
