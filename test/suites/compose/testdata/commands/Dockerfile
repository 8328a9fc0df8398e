FROM busybox
ENV UNSET=image
ENTRYPOINT ["false"]
