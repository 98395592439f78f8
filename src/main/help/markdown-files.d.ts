/** Lets TypeScript import a Markdown file as a string, as Bun does with `{ type: "text" }`. */

declare module "*.md" {
  const text: string;
  export default text;
}
