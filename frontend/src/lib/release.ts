// Where this release is published. packaging/release supplies both values, and other builds have neither.

/** The container image, with its tag. */
export const IMAGE: string | undefined = import.meta.env.VITE_KEPLER_IMAGE || undefined;

/** The page with the packages and the clients. */
export const DOWNLOADS_URL: string | undefined = import.meta.env.VITE_KEPLER_DOWNLOADS || undefined;
