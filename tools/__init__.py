"""Small programs that the Makefile and the build run; not part of the product."""
