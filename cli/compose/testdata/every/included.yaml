services:
  included:
    image: included
