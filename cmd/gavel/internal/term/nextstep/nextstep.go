// Package nextstep has the links to the guides that `gavel init` and `gavel dev` print.
package nextstep

// Guides is a paragraph that names the guide for each language and framework.
const Guides = `Continue with your application's guide, in a clone or below
https://github.com/gavel-tx/gavel/blob/main/

  Go            docs/guides/go.md        Django      docs/guides/django.md
  Java, Spring  docs/guides/java.md      SQLAlchemy  docs/guides/sqlalchemy.md
  Python        docs/guides/python.md    TypeScript  docs/guides/typescript.md
`
