services:
  app:
    environment:
      OVERRIDDEN: second
